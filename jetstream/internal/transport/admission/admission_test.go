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
	t         *testing.T
	announcer *Announcer
	throttle  *Throttle
	levels    peers.Levels

	now             time.Duration
	due             []func()
	full, cut, down bool
}

func newBench(t *testing.T) *bench {
	b := &bench{t: t, full: true}
	view := assignment.NewView(1)
	view.Apply(assignment.Delta{Streams: map[assignment.ID]*assignment.Stream{
		2: {ID: 2, Account: "A", Config: &api.StreamConfig{Name: "S", Subjects: []string{"s.*", "t"}}},
	}})
	b.levels.SetPeer(2, peers.LevelOldest)
	env := &port.Env{Runtime: b, Levels: &b.levels}
	c := Config{Env: env, Clock: func() time.Duration { return b.now }, Network: b, Streams: view}
	b.announcer, b.throttle = NewAnnouncer(c), NewThrottle(c)
	return b
}

func (b *bench) Names() (account, stream string) { return "A", "S" }
func (b *bench) Pressure() backpressure.Distance { return backpressure.LocalIf(b.full) }
func (b *bench) Peers() []fabric.PeerStatus {
	return []fabric.PeerStatus{{Server: 2}}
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

func (b *bench) wantFull(want bool) {
	b.t.Helper()
	cause := b.throttle.Cause(2)
	if got := cause != nil && cause.Pressure() != backpressure.None; got != want {
		b.t.Errorf("the publishers wait: %t, want %t", got, want)
	}
}

func TestPublishersOfAFullStreamWait(t *testing.T) {
	b := newBench(t)
	for range 2 {
		b.wantFull(false)
		b.full = true
		b.announcer.Note(b)
		b.announcer.Room() // of another stream
		b.pass(time.Minute)
		b.wantFull(true)
		b.full = false
		b.announcer.Room()
		b.wantFull(false)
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
	report(3, kindRoom)
	b.wantFull(true)
	report(1, kindRoom)
	b.wantFull(false)
}

// I2
func TestWaitEndsWithoutNews(t *testing.T) {
	f := func(name string, change func(*bench), within time.Duration) {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			b.announcer.Note(b)
			b.wantFull(true)
			change(b)
			b.pass(within)
			b.wantFull(false)
		})
	}
	f("lost frames", func(b *bench) { b.cut = true }, lease)
	f("stuck leader", func(b *bench) { b.down = true }, repeatEvery)
	f("another leader", func(b *bench) { b.full = false }, repeatEvery)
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
	b.wantFull(false)
}

func TestPublishersWaitForTheMemoryOfAnotherServer(t *testing.T) {
	b := newBench(t)
	var nearlyFull atomic.Bool
	b.announcer.config.NearlyFull = &nearlyFull
	for _, want := range []bool{false, true} {
		nearlyFull.Store(want)
		b.announcer.NoteGrowth("A", "S")
		b.pass(2 * lease)
		b.wantFull(want)
	}
	nearlyFull.Store(false)
	b.pass(repeatEvery)
	b.wantFull(false)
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
	const want = int(backpressure.DistanceMax)
	b := newBench(t)
	r := &republisher{bench: b}
	b.announcer.Note(r)
	r.sender.WaitFor(b.throttle.Cause(2))
	b.pass(time.Minute)
	b.wantFull(true)
	b.full = false
	reports := 0
	for ; r.sender.Waits() && reports <= want; reports++ {
		b.announcer.Room()
	}
	if reports != want {
		t.Errorf("the wait has lasted for %d reports instead of %d", reports, want)
	}
	b.wantFull(false)
}

func TestBadDistances(t *testing.T) {
	for _, rest := range [][]byte{{}, {0, 2}, {1, 2}, {byte(backpressure.DistanceMax) + 1, 2}, {255, 2}} {
		frame := append([]byte{byte(peers.PartAdmission), version, kindWaiting}, rest...)
		if newBench(t).throttle.Receive(1, peers.LaneControl, frame) == nil {
			t.Errorf("frame %v is accepted", frame)
		}
	}
}
