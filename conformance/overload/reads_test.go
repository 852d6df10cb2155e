//go:build overload && linux

package overload

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
)

func (s *site) jetStream() jetstream.JetStream {
	js, err := jetstream.New(s.logIn("a"), jetstream.WithDefaultTimeout(harness.Patience))
	harness.Must(s.t, err)
	return js
}

// Ten clients ask for all subjects at once, and repeat a rejected request. Before them, a client that does not read asks for subjects
// whose JSON takes 54 MB.
func pagesOfManySubjects(t *testing.T) {
	for _, servers := range []int{1, 3} {
		t.Run(fmt.Sprint(servers), func(t *testing.T) {
			const subjects, clients = 150_000, 10
			s := startSite(t, layout{servers: servers, mib: 128})
			js := s.jetStream()
			_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"S.>"}, Replicas: servers})
			harness.Must(t, err)
			for i := range subjects - 1 {
				harness.Must(t, js.Conn().Publish(fmt.Sprintf("S.%s.%d", filler[:60], i), nil))
			}
			_, err = js.Publish(t.Context(), "S.last", nil)
			harness.Must(t, err)
			a := &actor{site: s, ctx: t.Context(), name: "escaped", user: "a"}
			a.stream(`"storage":"file"`)
			for i := range 3000 {
				harness.Must(t, s.admins[a.user].Publish(fmt.Sprintf("escaped.%s.%d", bytes.Repeat([]byte("<"), 3000), i), nil))
			}
			a.request("escaped.last", "")
			request := a.appendPublish(nil, "$JS.API.STREAM.INFO.escaped", "", []byte(`{"subjects_filter":">"}`))
			a.nats(idle, "SUB r.escaped 1\r\n%s", bytes.Repeat(request, 3))
			var complete atomic.Int64
			s.forStreams(clients, func(ctx context.Context, _ string) error {
				stream, err := js.Stream(ctx, "S")
				if err != nil {
					return err
				}
				info, err := stream.Info(ctx, jetstream.WithSubjectFilter(">"))
				if err == nil && len(info.State.Subjects) == subjects {
					complete.Add(1)
				}
				return err
			})
			s.requireAlive()
			atLeast(t, "clients with all subjects", complete.Load(), clients)
		})
	}
}

func parallelObjectGets(t *testing.T) {
	const clients, megabytes = 12, 60
	s := startSite(t, layout{servers: 1, mib: 128})
	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	defer cancel()
	bucket, err := s.jetStream().CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "B"})
	harness.Must(t, err)
	_, err = bucket.PutBytes(ctx, "object", bytes.Repeat(filler, megabytes))
	harness.Must(t, err)
	var complete atomic.Int64
	var readers sync.WaitGroup
	for range clients {
		bucket, err := s.jetStream().ObjectStore(ctx, "B")
		harness.Must(t, err)
		readers.Go(func() {
			object, err := bucket.Get(ctx, "object")
			if err == nil {
				_, err = io.Copy(io.Discard, object) // it checks the digest
			}
			if err != nil {
				t.Error(err)
				return
			}
			complete.Add(1)
		})
	}
	readers.Wait()
	s.requireAlive()
	atLeast(t, "complete objects", complete.Load(), clients)
	atMost(t, "slow consumers", s.Servers[0].Log.Count("Slow Consumer"), 0)
}

// A start reads the last message of each mirror, messages that may be schedules, and the IDs of a duplicate window that has become longer.
func startsWithMuchToRead(t *testing.T) {
	restart := func(name string, fill func(t *testing.T, js jetstream.JetStream, origin jetstream.StreamConfig)) {
		t.Run(name, func(t *testing.T) {
			s := startSite(t, layout{servers: 1, mib: 128})
			js := s.jetStream()
			origin := jetstream.StreamConfig{Name: "S", Duplicates: 100 * time.Millisecond}
			_, err := js.CreateStream(t.Context(), origin)
			harness.Must(t, err)
			fill(t, js, origin)
			atMost(t, "seconds from a crash to health", s.crash(0), 60)
			poll.Within(3*time.Second, pollPause, func() bool { return s.dead() > 0 })
			s.requireAlive()
		})
	}
	restart("mirrors", func(t *testing.T, js jetstream.JetStream, _ jetstream.StreamConfig) {
		_, err := js.Publish(t.Context(), "S", filler[:900_000])
		harness.Must(t, err)
		for i := range 200 {
			mirror, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: streamName(i), Mirror: &jetstream.StreamSource{Name: "S"}})
			harness.Must(t, err)
			if !poll.Within(harness.Patience, pollPause, func() bool {
				info, err := mirror.Info(t.Context())
				return err == nil && info.State.Msgs == 1
			}) {
				t.Fatalf("mirror %d stays empty", i)
			}
		}
	})
	restart("schedules", func(t *testing.T, js jetstream.JetStream, _ jetstream.StreamConfig) {
		for i := range 200 {
			_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: streamName(i), AllowMsgSchedules: true})
			harness.Must(t, err)
			_, err = js.Publish(t.Context(), streamName(i), filler[:900_000], jetstream.WithMsgID("id"))
			harness.Must(t, err)
		}
	})
	restart("ids", func(t *testing.T, js jetstream.JetStream, origin jetstream.StreamConfig) {
		for i := range 500_000 {
			harness.Must(t, js.Conn().PublishMsg(&nats.Msg{Subject: "S", Header: nats.Header{nats.MsgIdHdr: {fmt.Sprintf("%0250d", i)}}}))
		}
		_, err := js.Publish(t.Context(), "S", nil)
		harness.Must(t, err)
		origin.Duplicates = time.Hour
		_, err = js.UpdateStream(t.Context(), origin)
		harness.Must(t, err)
	})
}
