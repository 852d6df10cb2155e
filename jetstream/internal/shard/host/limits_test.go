package host_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/shard/shardtest"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/state/call"
	"peregrine/jetstream/internal/state/reads"
	"peregrine/jetstream/internal/transport/admission"
	"peregrine/jetstream/internal/transport/fabric"
	"peregrine/jetstream/store"
)

// cluster records the frames of an announcer.
type cluster struct {
	admission.Network
	admission.Streams
	s *shardtest.Shard
}

func (cluster) Stream(string, []byte) *assignment.Stream { return &assignment.Stream{ID: 2} }
func (cluster) Peers() []fabric.PeerStatus               { return make([]fabric.PeerStatus, 1) }

func (c cluster) Send(_ peers.ServerID, _ peers.Lane, frame []byte) bool {
	c.s.Record("peers: %s", map[byte]string{1: "full", 2: "room"}[frame[2]])
	return true
}

// I2
func TestRouteIsReadWhileItsPublishersWait(t *testing.T) {
	s := shardtest.New(t)
	st := s.Create(s.NewStream("S", inMemory))
	c := cluster{s: s}
	s.Config.BufferedMsgs, s.Config.Announcer = 2, admission.NewAnnouncer(admission.Config{Env: s.Env, Network: c, Streams: c})
	routed := func(b *host.Batch) port.Verdict {
		return b.AddPublish(st, &port.Incoming{Subject: []byte("k"), Linked: true, Routed: true})
	}
	for range 16 {
		wantVerdict(t, s.Post(routed), port.Taken)
	}
	wantVerdict(t, s.Publish(st, "", ""), port.TakenFull)
	if s.Host.HoldsLink() {
		t.Error("a client counts as a link")
	}
	wantVerdict(t, s.Post(routed), port.TakenFull)
	if !s.Host.HoldsLink() {
		t.Error("the route is not noted")
	}
	s.Want("peers: full", "room", "peers: room")
}

// I2
func TestBusyServerHoldsPublishersEarlyAndRoutesBriefly(t *testing.T) {
	s, busy := shardtest.New(t), false
	st := s.Create(s.NewStream("S", inMemory))
	c := cluster{s: s}
	s.Config.Announcer = admission.NewAnnouncer(admission.Config{Env: s.Env, Network: c, Streams: c})
	s.Config.BufferedBytes, s.Config.Busy = 8<<20, func() bool { return busy }
	const size = 1 << 19
	routed := func(b *host.Batch) port.Verdict {
		return b.AddPublish(st, &port.Incoming{Subject: []byte("k"), Payload: make([]byte, size), Linked: true, Routed: true})
	}
	for range 4 {
		wantVerdict(t, s.Post(routed), port.Taken)
	}
	wantVerdict(t, s.Publish(st, "", ""), port.Taken)
	busy = true
	wantVerdict(t, s.Publish(st, "", ""), port.TakenFull)
	for range 28 {
		wantVerdict(t, s.Post(routed), port.Taken)
	}
	wantVerdict(t, s.Post(routed), port.TakenFull)
	s.Want("peers: full", "room", "room", "peers: room")
}

// I2
func TestBacklogsHaveACommonLimit(t *testing.T) {
	s := shardtest.New(t)
	s.Config.BufferedBytes = 1 << 30
	const parts = 4
	var streams []*host.Stream
	var replicas []*shardtest.Replica
	for _, name := range []string{"A", "B", "C", "D", "idle"} {
		st := s.NewStream(name, inMemory)
		streams, replicas = append(streams, st), append(replicas, s.Join(st, nil))
	}
	for i := range parts {
		replicas[i].Busy = true
		for range parts {
			wantVerdict(t, s.Publish(streams[i], "", strings.Repeat("v", host.BacklogMax*3/2/parts/parts)), port.Taken)
			s.Want()
		}
	}
	wantVerdict(t, s.Publish(streams[0], "", ""), port.TakenFull)
	wantVerdict(t, s.Publish(streams[parts], "", ""), port.Taken)
	s.Want()
	replicas[0].Busy = false
	s.Host.Engine().Ring()
	s.Want("room")
	wantVerdict(t, s.Publish(streams[0], "", ""), port.Taken)
}

// I2
func TestConsumerIsReadWhileTheBacklogStopsPublishers(t *testing.T) {
	s := shardtest.New(t)
	s.Config.BufferedBytes = 1 << 30
	st := s.NewStream("S", inMemory)
	r := s.Join(st, nil)
	s.AddConsumer(st, "")
	r.Busy = true
	pull := func(b *host.Batch) port.Verdict {
		return b.AddPull(st, st.Handle().Consumer([]byte("C")), shardtest.Incoming(host.PullPrefix+"S.C", "pull", ""))
	}
	for _, want := range []port.Verdict{port.Taken, port.TakenFull} {
		for range 4 {
			s.Publish(st, "", strings.Repeat("v", host.BacklogMax/4))
			s.Want()
		}
		wantVerdict(t, s.Publish(st, "", ""), port.TakenFull)
		wantVerdict(t, s.Post(pull), want)
	}
}

// I1: a pull request overtakes a flood in the inbox and in the backlog, but no request to the API.
func TestConsumersOvertakeAFlood(t *testing.T) {
	f := func(name string, inBacklog, afterCall bool, want func(position int) bool) {
		t.Run(name, func(t *testing.T) {
			s := shardtest.New(t)
			s.Config.BufferedBytes = 1 << 30
			st := s.NewStream("S", inMemory)
			r := s.Join(st, nil)
			s.Host.SetHasReplicas(true)
			s.AddConsumer(st, "")
			s.Publish(st, "", "first")
			s.Want()
			r.Busy = inBacklog
			s.Post(func(b *host.Batch) port.Verdict {
				for range floodItems {
					b.AddPublish(st, shardtest.Incoming("k", "p", strings.Repeat("v", 1000)))
				}
				return port.Taken
			})
			if afterCall {
				s.Call(st, leader.StreamInfo, call.Optional[api.StreamInfoRequest], "")
			}
			if inBacklog {
				s.Want()
			}
			s.Pull(st, "pull", "")
			if inBacklog {
				s.Want()
				r.Busy = false
				s.Host.Engine().Ring()
			}
			got := s.Take()
			position := slices.IndexFunc(got, func(e string) bool { return strings.HasPrefix(e, "pull") })
			answers := slices.DeleteFunc(got, func(e string) bool { return !strings.HasPrefix(e, "p: ") })
			if !want(position) || !slices.Equal(answers, acks("p", 2, floodItems+1)) {
				t.Errorf("the delivery is effect %d, and there are %d answers", position, len(answers))
			}
		})
	}
	early := func(position int) bool { return position >= 0 && position <= 2*host.TurnItems }
	late := func(position int) bool { return position > floodItems }
	f("inbox", false, false, early)
	f("backlog", true, false, early)
	f("inbox with a request", false, true, late)
	f("backlog with a request", true, true, late)
}

// flood makes a group busy, and fills its backlog.
func flood(s *shardtest.Shard, st *host.Stream, r *shardtest.Replica) {
	s.Config.BufferedBytes, r.Busy = 1<<30, true
	s.Post(func(b *host.Batch) port.Verdict { return addPublishes(b, st, floodItems) })
	s.Want()
}

func addPublishes(b *host.Batch, st *host.Stream, n int) port.Verdict {
	for range n {
		b.AddPublish(st, shardtest.Incoming("k", "p", strings.Repeat("v", 1000)))
	}
	return port.Taken
}

// I1: nothing that a consumer waits for stays behind a flood, and neither does a step-down.
func TestWorkOvertakesABacklog(t *testing.T) {
	f := func(name, effect string, before, after func(*shardtest.Shard, *host.Stream)) {
		t.Run(name, func(t *testing.T) {
			s := shardtest.New(t)
			st := s.NewStream("S", nil)
			r := s.Join(st, nil)
			s.Publish(st, "", "first")
			s.AddConsumer(st, "")
			before(s, st)
			s.Take()
			flood(s, st, r)
			after(s, st)
			s.Want()
			r.Busy = false
			s.Host.Engine().Ring()
			if position := slices.Index(s.Take(), effect); position < 0 || position > 2*host.TurnItems {
				t.Errorf("%q is effect %d", effect, position)
			}
		})
	}
	nothing := func(*shardtest.Shard, *host.Stream) {}
	f("pull between publishes", "pull: first", nothing, func(s *shardtest.Shard, st *host.Stream) {
		s.Post(func(b *host.Batch) port.Verdict {
			addPublishes(b, st, 1)
			b.AddPull(st, st.Handle().Consumer([]byte("C")), shardtest.Incoming(host.PullPrefix+"S.C", "pull", ""))
			return addPublishes(b, st, 1)
		})
	})
	f("pull after a timer", "pull: first", func(s *shardtest.Shard, st *host.Stream) { s.Pull(st, "earlier", "") },
		func(s *shardtest.Shard, st *host.Stream) {
			s.Pass(time.Minute) // beyond the wait for the acknowledgement
			s.Pull(st, "pull", "")
		})
	f("read", "pull: first", nothing, func(s *shardtest.Shard, st *host.Stream) {
		s.Host.Post(func() { st.Read(reads.Job{Done: func([]store.Message) {}}) })
		s.Want()
		s.Pull(st, "pull", "")
	})
	f("step-down", "api: ok", nothing, func(s *shardtest.Shard, st *host.Stream) {
		c := call.New(s.Env, &call.Kind{Urgent: true}, s.Account, shardtest.Incoming("step", "api", ""), []string{"S"})
		s.Post(func(b *host.Batch) port.Verdict {
			return b.AddCall(st, c, func(_ *leader.Stream, c *call.Call) { c.Succeed() })
		})
	})
}

// Publishes wait for a commit only while the server is busy and a consumer lags. The consumer does not wait.
func TestPublishesArePacedForAConsumerThatLags(t *testing.T) {
	s, busy := shardtest.New(t), true
	s.Config.BufferedBytes, s.Config.Busy = 1<<30, func() bool { return busy }
	st := s.NewStream("S", inMemory)
	r := s.Join(st, nil)
	s.AddConsumer(st, "")
	r.Records = host.TurnItems
	s.Publish(st, "", "first")
	s.Publish(st, "", "second")
	s.Publish(st, "", "third")
	s.Pull(st, "pull", "")
	s.Want("pull: first")
	s.Post(func(b *host.Batch) port.Verdict { return addPublishes(b, st, floodItems) })
	s.Want(acks("p", 4, floodItems+3)...)

	s.Pull(st, "pull", "")
	s.Want("pull: second")
	s.Publish(st, "p", "")
	s.Pull(st, "pull", "")
	s.Want("pull: third")
	last := floodItems + 3
	goesOn := func(change func()) {
		t.Helper()
		s.Want()
		change()
		s.Host.Engine().Ring()
		last++
		s.Want(acks("p", last, last)...)
		r.Records, busy = host.TurnItems, true
	}
	goesOn(func() { r.Records-- })
	s.Publish(st, "p", "")
	goesOn(func() { busy = false })
	s.Publish(st, "p", "")
	goesOn(func() { s.Pass(2 * time.Second) })
}

const floodItems = 8 * host.TurnItems

// I4
func TestFullLogRefusesEarlyOnlyForALink(t *testing.T) {
	for linked, wait := range map[bool]time.Duration{false: host.StallTimeout, true: host.BusyTimeout} {
		s := shardtest.New(t)
		st := s.Create(s.NewStream("S", nil))
		s.Host.SetHasReplicas(true)
		s.HoldSyncs, s.Config.BufferedMsgs = true, 1
		for !s.Host.Engine().Full() {
			s.Publish(st, "", strings.Repeat("v", 20_000))
			s.Take()
		}
		s.Publish(st, "p", "")
		s.Post(func(b *host.Batch) port.Verdict {
			return b.AddPublish(st, &port.Incoming{Subject: []byte("k"), Linked: linked})
		})
		s.Pass(wait - time.Millisecond)
		s.Want()
		s.Pass(time.Millisecond)
		const dropped = `warning: JetStream stream 'A > S' dropped a message whose publisher gets no error: ` +
			`"the stream is stalled or overloaded" (1 on this server so far, see docs/jetstream.md#dropped-messages)`
		s.Want(dropped, "room", "p: error 10167")
		s.HoldSyncs = false
		s.Take()
	}
}
