package leader_test

import (
	"fmt"
	"testing"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/shard/shardtest"
	"peregrine/jetstream/internal/state/call"
)

// After a start, each consumer has to visit all subjects. A publish waits for a few of these counts, and not for all.
func TestPublishDoesNotWaitForAllCounts(t *testing.T) {
	const consumers, subjects = 100, 10_000
	s := shardtest.New(t)
	st := s.Create(s.NewStream("S", nil))
	for i := range subjects {
		in := shardtest.Incoming(fmt.Sprint(i, ".", i%2), "", "")
		s.Post(func(b *host.Batch) port.Verdict { return b.AddPublish(st, in) })
		if i%1000 == 999 {
			s.Want()
		}
	}
	for i := range consumers {
		name := fmt.Sprint("idle", i)
		s.CallFor(st, name, leader.CreateConsumer, nil, `{"stream_name":"S","config":{"durable_name":"`+name+`","filter_subject":"*.0"}}`)
		s.Want("api: ok")
	}
	// Each way notes the stream's last sequence when it describes the consumers.
	var described uint64
	note := func(l *leader.Stream) bool {
		described = l.Survey().LastSeq
		return true
	}
	list := func() {
		kind := &call.Kind{Counts: true, Parse: call.Optional[api.ConsumersRequest], Empty: func(r api.Response) any { return &r }}
		c := call.New(s.Env, kind, s.Account, shardtest.Incoming("$JS.API.CONSUMER.LIST.S", "", ""), []string{"S"})
		s.Post(func(b *host.Batch) port.Verdict {
			return b.AddCall(st, c, func(l *leader.Stream, _ *call.Call) { note(l) })
		})
	}
	survey := func() {
		host.GatherStreams([]*host.Stream{st}, true, func(st *host.Stream) bool { return note(st.Leader()) }, func([]bool) {})
	}
	for i, ask := range []func(){list, survey} {
		st = s.Recover(s.Restart()[0])
		ask()
		for !st.Paused() {
			if !s.Step() {
				t.Fatalf("way %d has counted without a pause", i)
			}
		}
		s.Publish(st, "", "x")
		s.Run()
		if want := uint64(subjects + i + 1); described != want {
			t.Errorf("way %d has described the stream at %d, want %d", i, described, want)
		}
	}
}
