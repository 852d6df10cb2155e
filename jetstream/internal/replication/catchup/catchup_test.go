package catchup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// world is a leader's server (1) and a receiver's server (2), each with one shard.
type world struct {
	roundTrip time.Duration // as the servers have measured it
	t         testing.TB
	now       time.Duration
	servers   [3]*server
	jobs      []func() // of workers
	cut       bool     // frames stay in their lanes
	laneBytes int
	open      int // snapshots
	warnings  int
}

type server struct {
	*shard
	w            *world
	id           peers.ServerID
	groups       map[raft.GroupID]*toy
	lane         [][]byte
	queued       int
	disconnected bool
}

// toy is a replica whose state is a string of bytes.
type toy struct {
	w        *world
	id       raft.ReplicaID
	term     raft.Term
	leads    bool
	state    []byte
	size     int // of the leader's state
	results  []bool
	install  *toyInstall
	installs int
	slow     bool  // its disk takes nothing
	broken   error // its installs fail
}

type toyInstall struct {
	r    *toy
	got  []byte
	done func(error)
}

type toySnapshot struct {
	w      *world
	rest   []byte
	lent   [2][]byte
	closed bool
}

func newWorld(t testing.TB, budget int) *world {
	w := &world{t: t, laneBytes: 4 << 20}
	for id := peers.ServerID(1); id <= 2; id++ {
		s := &server{w: w, id: id, groups: map[raft.GroupID]*toy{}}
		find := func(id raft.GroupID) replica {
			if r := s.groups[id]; r != nil {
				return r
			}
			return nil
		}
		s.shard = newShard(environment{network: s, up: func(peers.ServerID) bool { return true }, find: find,
			roundTrip: func(peers.ServerID) time.Duration { return w.roundTrip },
			clock:     func() time.Duration { return w.now }, ring: func() {}, log: w}, budget, 0)
		w.servers[id] = s
	}
	return w
}

func (w *world) Noticef(string, ...any) {}
func (w *world) Warnf(string, ...any)   { w.warnings++ }
func (w *world) Errorf(string, ...any)  {}
func (w *world) Debugf(string, ...any)  {}

func (s *server) Disconnect(peers.ServerID, error) { s.disconnected = true }

func (s *server) Send(_ peers.ServerID, _ peers.Lane, frame []byte) bool {
	if s.queued > 0 && s.queued+len(frame) > s.w.laneBytes {
		return false
	}
	s.lane, s.queued = append(s.lane, slices.Clone(frame)), s.queued+len(frame)
	return true
}

func (r *toy) ID() raft.ReplicaID                     { return r.id }
func (r *toy) Title() string                          { return "toy" }
func (r *toy) Term() (raft.Term, bool)                { return r.term, r.leads }
func (r *toy) SnapshotSent(_ raft.ReplicaID, ok bool) { r.results = append(r.results, ok) }

func (r *toy) Extent() extent {
	return extent{store.Seq(len(r.state)), uint64(len(r.state)), uint64(len(r.state))}
}

func (r *toy) OpenSnapshot(_ raft.ReplicaID, after store.Seq, ready func(snapshot, error)) {
	r.w.later(func() {
		r.w.open++
		ready(&toySnapshot{w: r.w, rest: r.state[after:]}, nil)
	})
}

func (r *toy) TakeSnapshot(_ peers.ServerID, ready func(store.Seq), done func(error)) install {
	in := &toyInstall{r: r, done: done}
	r.installs++
	if r.broken != nil {
		done(r.broken)
		return in
	}
	r.install = in
	r.w.later(func() {
		if r.install == in {
			ready(store.Seq(len(r.state)))
		}
	})
	return in
}

func (in *toyInstall) Write(piece []byte) { in.got = append(in.got, piece...) }
func (in *toyInstall) Room() bool         { return !in.r.slow }
func (in *toyInstall) Abort()             { in.end(errors.New("aborted")) }

func (in *toyInstall) end(err error) {
	if in.r.install == in {
		in.r.install = nil
		in.done(err)
	}
}

func (sn *toySnapshot) Next(size int, done func([]byte, error)) {
	sn.w.later(func() {
		clear(sn.lent[0]) // the bytes are borrowed until the call after the next one
		piece := slices.Clone(sn.rest[:min(size, len(sn.rest))])
		sn.lent = [2][]byte{sn.lent[1], piece}
		switch sn.rest = sn.rest[len(piece):]; {
		case sn.closed:
		case len(sn.rest) == 0:
			done(piece, io.EOF)
		default:
			done(piece, nil)
		}
	})
}

func (sn *toySnapshot) Close() {
	sn.closed = true
	sn.w.open--
}

var noise = sync.OnceValue(func() []byte {
	b := make([]byte, 6*windowBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
})

func (w *world) later(f func()) { w.jobs = append(w.jobs, f) }

// add creates a group whose follower lacks size bytes, and asks for a snapshot.
func (w *world) add(id raft.GroupID, size int) (leader, follower *toy) {
	leader = &toy{w: w, id: raft.NewReplicaID(1, 1), term: 2, leads: true, state: make([]byte, 10+size)}
	copy(leader.state, noise()[id%100:])
	follower = &toy{w: w, id: raft.NewReplicaID(2, 1), term: 2, state: slices.Clone(leader.state[:10]), size: len(leader.state)}
	w.servers[1].groups[id], w.servers[2].groups[id] = leader, follower
	w.again(id)
	return leader, follower
}

func (w *world) again(id raft.GroupID) {
	w.servers[1].send(id, w.servers[1].groups[id], w.servers[2].groups[id].id)
}

// run lets time pass in steps of 10 ms.
func (w *world) run(d time.Duration) {
	for end := w.now + d; w.now < end; w.now += 10 * time.Millisecond {
		jobs := w.jobs
		w.jobs = nil
		for _, job := range jobs {
			job()
		}
		for _, s := range w.servers[1:] {
			s.turn()
		}
	}
}

func (s *server) turn() {
	s.receive()
	for _, r := range s.groups {
		if in := r.install; in != nil && !r.slow && len(r.state)+len(in.got) == r.size {
			r.state = append(r.state, in.got...)
			in.end(nil)
		}
	}
	s.step()
	if s.outstanding > s.budget {
		s.w.t.Fatalf("%d bytes are outstanding, with a budget of %d", s.outstanding, s.budget)
	}
	if s.w.cut {
		return
	}
	for _, frame := range s.lane {
		m, err := parse(frame)
		if err != nil || s.w.servers[3-s.id].deliver(s.id, m) != nil {
			s.w.t.Fatalf("a frame was not taken: %v", err)
		}
	}
	s.lane, s.queued = nil, 0
	s.post(event{from: 3 - s.id, change: changeRoom})
}

// expect checks what raft has heard, and that a success has brought the leader's state.
func (w *world) expect(id raft.GroupID, results ...bool) {
	w.t.Helper()
	leader, follower := w.servers[1].groups[id], w.servers[2].groups[id]
	if equal := bytes.Equal(leader.state, follower.state); !slices.Equal(leader.results, results) || equal != slices.Contains(results, true) {
		w.t.Fatalf("group %d: results %v, want %v; equal states: %v", id, leader.results, results, equal)
	}
}

// expectClean checks that nothing is left of any transfer.
func (w *world) expectClean() {
	w.t.Helper()
	w.run(2 * rememberTime)
	for _, s := range w.servers[1:] {
		if !s.idle() || s.outstanding != 0 || s.used != [classes]int{} || len(s.sendings)+len(s.numbered)+len(s.unsent)+w.open != 0 ||
			s.disconnected {
			w.t.Fatalf("server %d, with %d open snapshots: %+v %+v", s.id, w.open, s.sender, s.receiver)
		}
	}
}

func TestSnapshotsArriveWithAnyBudgetAndLane(t *testing.T) {
	for _, c := range []struct{ budget, lane int }{{64 << 20, 4 << 20}, {1 << 10, 4 << 20}, {64 << 20, 1}, {300 << 10, 300 << 10}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			w := newWorld(t, c.budget)
			w.laneBytes = c.lane
			sizes := []int{1, 1000, pieceBytes, pieceBytes + 1, 3 << 20, 3 << 20, 2 << 20}
			for i, size := range sizes {
				w.add(raft.GroupID(2+i), size)
			}
			for w.now < 10*idleTimeout && len(w.servers[1].numbered) > 0 {
				w.run(time.Second)
				for id, r := range w.servers[1].groups { // a long wait for a slot is repeated
					if slices.Equal(r.results, []bool{false}) && w.servers[2].groups[id].installs == 0 {
						r.results = nil
						w.again(id)
					}
				}
			}
			for i := range sizes {
				w.expect(raft.GroupID(2+i), true)
			}
			w.expectClean()
		})
	}
}

func TestWindowFollowsTheShortestRoundTrip(t *testing.T) {
	w := newWindow(0)
	var offset uint64
	f := func(trip time.Duration, times int, want uint64) {
		t.Helper()
		for range times {
			offset += pieceBytes
			w.sent(offset, time.Hour)
			w.taken(offset, time.Hour+trip)
		}
		if w.bytes() != want {
			t.Fatalf("%d bytes after round trips of %v, want %d", w.bytes(), trip, want)
		}
	}
	f(150*time.Millisecond, 1, windowLeast+pieceBytes)
	f(150*time.Millisecond, 10, windowBytes)
	f(time.Millisecond, 1, 1<<20)
	f(0, 1, windowLeast)
	f(time.Second, 10, windowLeast) // a slow disk
}

func TestSlowDiskStopsTheSender(t *testing.T) {
	w := newWorld(t, 64<<20)
	_, large := w.add(2, 5*windowBytes)
	_, small := w.add(3, 100)
	large.slow, small.slow = true, true
	w.run(5 * time.Second)
	if len(large.install.got) != windowLeast || len(small.install.got) != 100 {
		t.Fatalf("%d and %d bytes have arrived", len(large.install.got), len(small.install.got))
	}
	w.expect(3) // I1
	large.slow, small.slow = false, false
	w.run(5 * time.Second)
	w.expect(2, true)
	w.expect(3, true)
	w.expectClean()
}

func TestWindowGrowsWithTheRoundTrip(t *testing.T) {
	w := newWorld(t, 64<<20)
	w.roundTrip = 3 * windowTime
	_, follower := w.add(2, 5*windowBytes)
	follower.slow = true
	w.run(5 * time.Second)
	if len(follower.install.got) != 4*windowBytes {
		t.Fatalf("%d bytes have arrived", len(follower.install.got))
	}
	follower.slow = false
	w.run(5 * time.Second)
	w.expect(2, true)
	w.expectClean()
}

func TestSmallStreamsAndTheMetaGroupPassLargeOnes(t *testing.T) {
	w := newWorld(t, 64<<20)
	var stuck []*toy
	block := func(first raft.GroupID, count, size int) (taking int) {
		for i := range count {
			_, r := w.add(first+raft.GroupID(i), size)
			r.slow, stuck = true, append(stuck, r)
		}
		w.run(time.Second)
		for _, r := range stuck[len(stuck)-count:] {
			taking += r.installs
		}
		return taking
	}
	if large, small := block(10, 4, 2*smallBytes), block(100, 100, 100); large != 2 || small != 32 {
		t.Fatalf("%d large and %d small intakes", large, small)
	}
	w.add(1, 2*smallBytes)
	w.run(time.Second)
	w.expect(1, true)
	for _, r := range stuck {
		r.slow = false
	}
	w.run(2 * time.Second)
	for id := range w.servers[1].groups {
		w.expect(id, true)
	}
	w.expectClean()
}

// Each interruption at each moment frees both sides, and the next attempt works (I2, I3).
func TestInterruptedTransferIsRepeated(t *testing.T) {
	for name, interrupt := range map[string]func(w *world, leader, follower *toy){
		"closed": func(w *world, _, _ *toy) {
			for _, s := range w.servers[1:] {
				s.receive()
				s.lane, s.queued = nil, 0
				s.post(event{from: 3 - s.id, change: changeClosed})
			}
		},
		"new term":      func(_ *world, leader, _ *toy) { leader.term++ },
		"silence":       func(w *world, _, _ *toy) { w.cut = true; w.run(idleTimeout + time.Second); w.cut = false },
		"lost piece":    func(w *world, _, _ *toy) { w.run(50 * time.Millisecond); w.servers[1].all[0].sent++ },
		"failed intake": func(w *world, _, follower *toy) { follower.install.end(errors.New("disk full")) },
	} {
		t.Run(name, func(t *testing.T) {
			for _, steps := range []int{0, 1, 2, 5} {
				w := newWorld(t, 64<<20)
				leader, follower := w.add(2, 2*windowBytes)
				w.run(time.Duration(1+steps) * 10 * time.Millisecond)
				interrupt(w, leader, follower)
				w.run(time.Second)
				w.expect(2, false)
				w.expectClean()
				w.again(2)
				w.run(time.Second)
				w.expect(2, false, true)
			}
		})
	}
}

func TestTransferSurvivesAShortSilence(t *testing.T) {
	for silence, want := range map[time.Duration]bool{downTimeout / 2: true, downTimeout + time.Second: false} {
		for _, received := range []int{0, 1, 4 * windowBytes} {
			for _, observers := range [][]peers.ServerID{{1}, {2}, {1, 2}} {
				w := newWorld(t, 64<<20)
				_, follower := w.add(2, 6*windowBytes)
				for follower.install == nil || len(follower.install.got) < received {
					w.run(10 * time.Millisecond)
				}
				w.cut = true
				w.run(sweepTime) // both sides finish their local work
				for _, id := range observers {
					w.servers[id].post(event{from: 3 - id, change: changeDown})
				}
				w.run(silence)
				w.cut = false
				w.run(time.Second)
				w.expect(2, want)
				w.expectClean()
			}
		}
	}
}

func TestLaterRequestReplacesATransfer(t *testing.T) {
	for steps := range 8 {
		w := newWorld(t, 64<<20)
		w.add(2, 2*windowBytes)
		w.run(time.Duration(steps) * 10 * time.Millisecond)
		w.again(2)
		w.run(time.Second)
		w.expect(2, true)
		w.expectClean()
	}
}

func TestOldLeaderAndOldReplicaAreRefused(t *testing.T) {
	w := newWorld(t, 64<<20)
	leader, follower := w.add(2, 2*windowBytes)
	w.run(50 * time.Millisecond)
	for _, m := range []message{
		{kind: kindAsk, group: 2, transfer: 77, replica: follower.id, term: leader.term - 1}, // I4
		{kind: kindAsk, group: 2, transfer: 78, replica: follower.id + 1, term: leader.term},
		{kind: kindAsk, group: 3, transfer: 79, replica: follower.id, term: leader.term},
		{kind: kindCancel, group: 2, transfer: 77},
		{kind: kindPiece, group: 2, transfer: 77, data: []byte("x")},
	} {
		w.servers[2].post(event{from: 1, message: m})
	}
	w.run(time.Second)
	w.expect(2, true)
	if follower.installs != 1 {
		t.Fatalf("%d intakes", follower.installs)
	}
}

func TestRepeatedFailuresSlowDownAndAreReported(t *testing.T) {
	w := newWorld(t, 64<<20)
	leader, follower := w.add(2, 100)
	follower.broken = errors.New("disk full")
	for heard := 0; w.now < time.Minute; w.run(10 * time.Millisecond) {
		if len(leader.results) > heard {
			heard++
			w.again(2)
		}
	}
	if follower.installs < 8 || follower.installs > 12 || w.warnings != follower.installs-failuresQuiet {
		t.Fatalf("%d attempts and %d warnings in a minute", follower.installs, w.warnings)
	}
}

func FuzzMessage(f *testing.F) {
	for k := kindAsk; k <= kindRefuse; k++ {
		f.Add((&message{kind: k, group: 2, transfer: 1, replica: raft.NewReplicaID(2, 1), term: 2, offset: 1 << 40}).appendTo(nil))
	}
	f.Add([]byte{5, 2, 1})
	f.Fuzz(func(t *testing.T, frame []byte) {
		m, err := parse(frame)
		if err != nil {
			return
		}
		if again, err := parse(m.appendTo(nil)); err != nil || !reflect.DeepEqual(again, m) {
			t.Fatalf("%+v became %+v: %v", m, again, err)
		}
		w := newWorld(t, 1<<10)
		_, follower := w.add(2, 8<<10)
		follower.slow = true
		w.run(50 * time.Millisecond)
		if m.kind != kindReady { // the toy has no sequences beyond its end
			w.servers[1].post(event{from: 2, message: m})
			w.servers[2].post(event{from: 1, message: m})
		}
		w.run(50 * time.Millisecond)
	})
}

func TestInstallsShareTheirMemory(t *testing.T) {
	w := newWorld(t, 64<<20)
	w.servers[2].memory = 3 * smallBytes
	var all []*toy
	for id := range raft.GroupID(20) {
		_, r := w.add(id+10, smallBytes/2)
		r.slow, all = true, append(all, r)
	}
	w.run(time.Second)
	taking := 0
	for _, r := range all {
		taking, r.slow = taking+r.installs, false
	}
	if taking != 3 {
		t.Errorf("%d installs at once", taking)
	}
	w.run(5 * time.Second)
	for id := range w.servers[1].groups {
		w.expect(id, true)
	}
	w.expectClean()
}
