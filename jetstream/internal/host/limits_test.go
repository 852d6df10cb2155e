package host_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/admission"
	"peregrine/jetstream/internal/assignment"
	"peregrine/jetstream/internal/call"
	"peregrine/jetstream/internal/fabric"
	"peregrine/jetstream/internal/host"
	"peregrine/jetstream/internal/leader"
	"peregrine/jetstream/internal/port"
	"peregrine/jetstream/internal/scripted/shardtest"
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
			wantVerdict(t, s.Publish(streams[i], "", strings.Repeat("v", host.BacklogsMax/parts/parts)), port.Taken)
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
	early := func(position int) bool { return position >= 0 && position <= host.BacklogItems }
	late := func(position int) bool { return position > floodItems }
	f("inbox", false, false, early)
	f("backlog", true, false, early)
	f("inbox with a request", false, true, late)
	f("backlog with a request", true, true, late)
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
		s.Want("room", "p: error 10167")
		s.HoldSyncs = false
		s.Take()
	}
}
