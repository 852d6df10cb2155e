package admission

import (
	"bytes"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"peregrine/internal/base/backpressure"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/transport/fabric"
)

// bench is the announcer of server 1, which leads the stream S, and the throttle of server 2. The test runs their timers.
type bench struct {
	port.Runtime
	port.Core
	t         *testing.T
	announcer *Announcer
	throttle  *Throttle
	levels    peers.Levels
	alert     atomic.Int32

	now             time.Duration
	due             []func()
	full, cut, down bool
	held            int // publishers
}

func newBench(t *testing.T) *bench {
	b := &bench{t: t, full: true}
	view := assignment.NewView(1)
	view.Apply(assignment.Delta{Streams: map[assignment.ID]*assignment.Stream{
		2: {ID: 2, Account: "A", Config: &api.StreamConfig{Name: "S", Subjects: []string{"s.*", "t"}}},
	}})
	b.setLevel(peers.LevelVersion02)
	env := &port.Env{Runtime: b, Core: b, Levels: &b.levels}
	c := Config{Env: env, Clock: func() time.Duration { return b.now }, Network: b, Streams: view}
	b.announcer, b.throttle = NewAnnouncer(c), NewThrottle(c, gate{alert: &b.alert})
	return b
}

func (b *bench) setLevel(level peers.Level) {
	b.levels.SetMembers([]peers.MemberLevel{{Level: level}})
	b.levels.SetPeer(2, level)
}

func (b *bench) Loops() int                      { return 1 }
func (b *bench) Names() (account, stream string) { return "A", "S" }
func (b *bench) Pressure() backpressure.Distance { return backpressure.LocalIf(b.full) }
func (b *bench) Peers() []fabric.PeerStatus {
	return []fabric.PeerStatus{{Peer: peers.Peer{Server: 2}}}
}

func (b *bench) Peer(peers.ServerID) (fabric.PeerStatus, bool) {
	return fabric.PeerStatus{Up: !b.down}, true
}

func (b *bench) After(_ time.Duration, f func()) func() {
	b.due = append(b.due, f)
	return nil
}

func (b *bench) Send(_ peers.ServerID, lane peers.Lane, frame []byte) bool {
	if b.cut {
		return false
	}
	if err := b.throttle.Receive(1, lane, bytes.Clone(frame)); err != nil {
		b.t.Error(err)
	}
	return true
}

func (b *bench) pass(d time.Duration) {
	for end := b.now + d; b.now < end; {
		due := b.due
		b.now, b.due = b.now+repeatEvery, nil
		for _, f := range due {
			f()
		}
	}
}

type gate struct {
	peers.Gate
	alert *atomic.Int32
}

func (g gate) Alert() *atomic.Int32                                { return g.alert }
func (gate) Admit(int, peers.Loop, *peers.Publish) peers.Admission { return peers.Admitted }

type core struct {
	peers.Loop
	held *int
}

func (c core) HoldPublisher() func() {
	*c.held++
	return func() { *c.held-- }
}

func (b *bench) publish(account string, subjects ...string) {
	for _, subject := range subjects {
		if got := b.throttle.Admit(0, core{held: &b.held}, &peers.Publish{Account: account, Subject: []byte(subject)}); got != peers.Admitted {
			b.t.Errorf("admission %d", got)
		}
	}
}

func (b *bench) wantHeld(n int) {
	b.t.Helper()
	if alert := int(b.alert.Load()); b.held != n || alert != min(n, 1) {
		b.t.Errorf("%d publishers are held instead of %d, and the alert is %d", b.held, n, alert)
	}
}

func TestPublishersOfAFullStreamWait(t *testing.T) {
	b := newBench(t)
	for range 2 {
		b.publish("A", "s.a")
		b.wantHeld(0)
		b.full = true
		b.announcer.Note(b)
		b.publish("A", "s.a", "t", "other")
		b.publish("B", "s.a")
		b.announcer.Room() // of another stream
		b.pass(time.Minute)
		b.wantHeld(2)
		b.full = false
		b.announcer.Room()
		b.wantHeld(0)
	}
	b.pass(repeatEvery)
	if len(b.due) > 0 {
		t.Error("timers run without a full stream")
	}
}

// During a hand-over, the leader and its successor both report.
func TestPublishersWaitForBothServersOfAHandOver(t *testing.T) {
	b := newBench(t)
	report := func(from peers.ServerID, kind byte) {
		if err := b.throttle.Receive(from, peers.LaneControl, []byte{byte(peers.PartAdmission), version, kind, 2}); err != nil {
			t.Fatal(err)
		}
	}
	report(1, kindFull)
	report(3, kindFull)
	b.publish("A", "t")
	report(3, kindRoom)
	b.wantHeld(1)
	report(1, kindRoom)
	b.wantHeld(0)
}

// I2
func TestWaitEndsWithoutNews(t *testing.T) {
	f := func(name string, change func(*bench), within time.Duration) {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			b.announcer.Note(b)
			b.publish("A", "t")
			b.wantHeld(1)
			change(b)
			b.pass(within)
			b.publish("A", "t")
			b.wantHeld(0)
		})
	}
	f("lost frames", func(b *bench) { b.cut = true }, lease)
	f("stuck leader", func(b *bench) { b.down = true }, repeatEvery)
	f("another leader", func(b *bench) { b.full = false }, repeatEvery)
}

func TestOlderReleaseGetsNoFrame(t *testing.T) {
	b := newBench(t)
	b.setLevel(peers.LevelShortEntries)
	b.announcer.Note(b)
	b.publish("A", "t")
	b.wantHeld(0)
	if b.announcer.Works() {
		t.Error("routes would get more room")
	}
}

func TestBadFrames(t *testing.T) {
	b, head := newBench(t), []byte{byte(peers.PartAdmission), version, kindFull}
	for _, frame := range [][]byte{head[:2], {head[0], 2, kindFull}, {head[0], version, 3}, slices.Concat(head, []byte{0x80})} {
		if b.throttle.Receive(1, peers.LaneControl, frame) == nil {
			t.Errorf("%v is accepted", frame)
		}
	}
	if err := b.throttle.Receive(1, peers.LaneControl, slices.Concat(head, []byte{99})); err != nil {
		t.Errorf("an unknown stream: %v", err)
	}
	b.wantHeld(0)
}

func TestPublishersWaitForTheMemoryOfAnotherServer(t *testing.T) {
	b := newBench(t)
	var nearlyFull atomic.Bool
	b.announcer.config.NearlyFull = &nearlyFull
	for _, want := range []int{0, 1} {
		nearlyFull.Store(want > 0)
		b.announcer.NoteGrowth("A", "S")
		b.publish("A", "t")
		b.pass(2 * lease)
		b.wantHeld(want)
	}
	nearlyFull.Store(false)
	b.pass(repeatEvery)
	b.wantHeld(0)
}

// republisher is a stream that is full itself, or waits for its targets.
type republisher struct {
	*bench
	sender backpressure.Sender
}

func (r *republisher) Pressure() backpressure.Distance {
	return backpressure.Nearest(r.bench.Pressure(), r.sender.Distance())
}

// The stream waits for its own report, as each stream does in a cycle of republish across servers.
func TestCycleOfReportsEnds(t *testing.T) {
	for level, want := range map[peers.Level]int{peers.LevelVersion02: 1, peers.LevelVersion03: int(backpressure.DistanceMax)} {
		b := newBench(t)
		b.setLevel(level)
		r := &republisher{bench: b}
		b.announcer.Note(r)
		b.throttle.Admit(0, core{}, &peers.Publish{Account: "A", Subject: []byte("t"), Own: true, Sender: &r.sender})
		b.publish("A", "t")
		b.pass(time.Minute)
		b.wantHeld(1)
		b.full = false
		reports := 0
		for ; r.sender.Waits() && reports <= want; reports++ {
			b.announcer.Room()
		}
		if reports != want {
			t.Errorf("level %d: the wait has lasted for %d reports instead of %d", level, reports, want)
		}
		b.wantHeld(0)
	}
}

func TestBadDistances(t *testing.T) {
	for _, rest := range [][]byte{{}, {0, 2}, {1, 2}, {byte(backpressure.DistanceMax) + 1, 2}, {255, 2}} {
		frame := append([]byte{byte(peers.PartAdmission), version, kindWaiting}, rest...)
		if newBench(t).throttle.Receive(1, peers.LaneControl, frame) == nil {
			t.Errorf("frame %v is accepted", frame)
		}
	}
}
