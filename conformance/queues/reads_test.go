package queues

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

func (s *site) bucket() jetstream.KeyValue {
	s.Helper()
	kv, err := s.js.CreateKeyValue(s.Context(), jetstream.KeyValueConfig{
		Bucket: "B", Replicas: len(s.servers()), Storage: s.storage, Metadata: map[string]string{"peregrine.reads": "strong"},
	})
	harness.Must(s, err)
	return kv
}

// Each server shows the write that another one has just acknowledged, although the bucket has a mirror that is far behind.
func TestStrongReads(t *testing.T) {
	everywhere(t, func(s *site) {
		kv := s.bucket()
		harness.Value(kv.PutString(s.Context(), "k", "old"))
		s.api("STREAM.CREATE.M", `{"name":"M","mirror":{"name":"KV_B","filter_subject":"$KV.B.k"},"mirror_direct":true,"allow_direct":true}`)
		s.becomes("the mirror", s.streamState("M"), "messages 1, last 1")
		var buckets []jetstream.KeyValue
		for _, server := range s.servers() {
			buckets = append(buckets, harness.Value(s.connect(server).js.KeyValue(s.Context(), "B")))
		}
		for i := range 150 {
			harness.Value(buckets[i%len(buckets)].PutString(s.Context(), "other", fmt.Sprint(i)))
			entry, err := buckets[i/3%len(buckets)].Get(s.Context(), "other")
			harness.Must(s, err)
			s.same("value", string(entry.Value()), fmt.Sprint(i))
		}
	})
}

// A server that is cut off gives no answer, whether it has led the bucket or not.
func TestStrongReadsInAPartition(t *testing.T) {
	t.Parallel()
	s := clustered(t, harness.ClusterOptions{Cuttable: true})
	kv := s.bucket()
	apart := harness.Value(s.connect(s.cluster.Servers[2]).js.KeyValue(t.Context(), "B"))
	shows := func(limit time.Duration) string {
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		if entry, err := apart.Get(ctx, "k"); err == nil {
			return string(entry.Value())
		}
		return "nothing"
	}
	for _, leader := range []int{2, 1} {
		s.lead("KV_B", leader)
		harness.Value(kv.PutString(t.Context(), "k", "old"))
		s.becomes("the value", func() string { return shows(time.Second) }, "old")
		heal := s.cluster.Cut(2)
		s.same("the value without a quorum", shows(100*time.Millisecond), "nothing")
		harness.Poll(t, "a write of the majority", func() bool {
			_, err := kv.PutString(t.Context(), "k", "new")
			return err == nil
		})
		s.same("the value after a write", shows(100*time.Millisecond), "nothing")
		heal()
		s.becomes("the value", func() string { return shows(time.Second) }, "new")
	}
}

func TestMirrorAnswersNoGetsInTheClusterOfItsOrigin(t *testing.T) {
	t.Parallel()
	s := clustered(t, harness.ClusterOptions{})
	s.api("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"],"allow_direct":true}`)
	s.api("STREAM.CREATE.M", `{"name":"M","mirror":{"name":"S"},"num_replicas":3}`)
	beside := (s.leader("S") + 1) % 3
	s.lead("M", beside)
	s = s.connect(s.cluster.Servers[beside])
	for i := 1; i <= 50; i++ {
		s.publish(fmt.Sprint("a", i))
		m := harness.Value(s.nc.Request("$JS.API.DIRECT.GET.S.s.a", nil, harness.Patience))
		s.same("the get", m.Header.Get("Nats-Stream")+" "+string(m.Data), fmt.Sprint("S a", i))
		s.becomes("the mirror", s.streamState("M"), fmt.Sprintf("messages %d, last %d", i, i))
	}
}
