package admission

import (
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/base/backpressure"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/sublist"
)

// A Throttle pauses the clients of this server that publish to a full stream of another server. It is a peers.Gate that
// wraps another gate, and the peers.Handler for peers.PartAdmission.
type Throttle struct {
	peers.Gate
	config   Config
	some     atomic.Bool // full has entries; the gate is alerted then
	accounts sync.Map    // *sublist.List[fullStream] by name; changed under mu
	loops    []loopState

	mu    sync.Mutex // guards the rest, and the fields of each fullStream
	full  map[assignment.ID]*fullStream
	armed bool // expire will run
}

// loopState belongs to one loop.
type loopState struct {
	matches sublist.Result[fullStream]
	_       [64]byte // keeps different loops in different cache lines
}

// fullStream is a stream whose publishers wait.
type fullStream struct {
	*assignment.Stream
	leases   map[peers.ServerID]report // the last one of each reporter; a hand-over has two reporters
	releases []func()                  // one for each publisher that waits
	distance atomic.Uint32             // the result of Pressure
}

// report says that a stream is full.
type report struct {
	until    time.Duration // the end of the lease
	distance backpressure.Distance
}

// Pressure implements backpressure.Cause.
func (s *fullStream) Pressure() backpressure.Distance {
	return backpressure.Distance(s.distance.Load())
}

// updateDistance must be called after each change to the leases.
func (s *fullStream) updateDistance() {
	nearest := backpressure.None
	for _, r := range s.leases {
		nearest = backpressure.Nearest(nearest, r.distance+1)
	}
	s.distance.Store(uint32(nearest))
}

// NewThrottle returns a throttle that passes all calls of a peers.Gate on to next.
func NewThrottle(c Config, next peers.Gate) *Throttle {
	return &Throttle{Gate: next, config: c, loops: make([]loopState, c.Env.Core.Loops()), full: map[assignment.ID]*fullStream{}}
}

// Admit implements peers.Gate. The publish is always passed on.
func (t *Throttle) Admit(loop int, core peers.Loop, p *peers.Publish) peers.Admission {
	if t.some.Load() {
		t.hold(&t.loops[loop].matches, core, p)
	}
	return t.Gate.Admit(loop, core, p)
}

func (t *Throttle) hold(matches *sublist.Result[fullStream], core peers.Loop, p *peers.Publish) {
	list := t.listOf(p.Account)
	holder, able := core.(peers.Holder)
	if list == nil || !able {
		return
	}
	list.Match(p.Subject, matches)
	if len(matches.Plain) == 0 {
		return
	}
	if p.Own {
		p.Sender.WaitFor(matches.Plain[0])
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := matches.Plain[0]; t.full[s.ID] == s {
		s.releases = append(s.releases, holder.HoldPublisher())
	}
}

// Cause returns the pressure that other servers report for a stream, or nil.
func (t *Throttle) Cause(id assignment.ID) backpressure.Cause {
	if !t.some.Load() {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.full[id]; s != nil {
		return s
	}
	return nil
}

func (t *Throttle) listOf(account string) *sublist.List[fullStream] {
	value, _ := t.accounts.Load(account)
	list, _ := value.(*sublist.List[fullStream])
	return list
}

var errFrame = errors.New("malformed report of full streams")

// parseHead returns the distance that a frame reports, and its encoded ids.
func parseHead(frame []byte) (d backpressure.Distance, ids []byte, ok bool) {
	if len(frame) < frameHead || frame[1] != version {
		return 0, nil, false
	}
	rest := frame[frameHead:]
	switch kind := frame[2]; {
	case kind == kindRoom || kind == kindFull:
		return backpressure.LocalIf(kind == kindFull), rest, true
	case kind == kindWaiting && len(rest) > 0:
		d = backpressure.Distance(rest[0])
		return d, rest[1:], d > backpressure.Local && d <= backpressure.DistanceMax
	}
	return 0, nil, false
}

// Receive implements peers.Handler.
func (t *Throttle) Receive(from peers.ServerID, _ peers.Lane, frame []byte) error {
	distance, rest, ok := parseHead(frame)
	if !ok {
		return errFrame
	}
	sender, _ := t.config.Network.Peer(from)
	t.mu.Lock()
	defer t.mu.Unlock()
	for len(rest) > 0 {
		number, n := binary.Uvarint(rest)
		if n <= 0 {
			return errFrame
		}
		rest = rest[n:]
		id := assignment.ID(number)
		if distance != backpressure.None && sender.Up {
			t.begin(id, from, distance)
		} else if s := t.full[id]; s != nil {
			delete(s.leases, from)
			t.endIfFree(s)
		}
	}
	return nil
}

// begin pauses the publishers of a stream, or renews the lease.
func (t *Throttle) begin(id assignment.ID, leader peers.ServerID, distance backpressure.Distance) {
	s := t.full[id]
	if s == nil {
		assigned := t.config.Streams.ByID(id)
		if assigned == nil {
			return
		}
		s = &fullStream{Stream: assigned, leases: map[peers.ServerID]report{}}
		t.add(s)
	}
	s.leases[leader] = report{t.config.Clock() + lease, distance}
	s.updateDistance()
	if !t.armed {
		t.armed = true
		t.config.Env.After(repeatEvery, t.expire)
	}
}

func (t *Throttle) add(s *fullStream) {
	list := t.listOf(s.Account)
	if list == nil {
		list = sublist.New[fullStream](sublist.Options{Shards: 1})
		t.accounts.Store(s.Account, list)
	}
	for _, subject := range s.Config.Subjects {
		_ = list.Insert(subject, "", 0, 1, s) // no leader subscribes to an invalid subject either
	}
	t.full[s.ID] = s
	if !t.some.Swap(true) {
		t.Alert().Add(1)
	}
}

// endIfFree releases the publishers of a stream that no server reports as full.
func (t *Throttle) endIfFree(s *fullStream) {
	s.updateDistance()
	if len(s.leases) > 0 {
		return
	}
	list := t.listOf(s.Account)
	for _, subject := range s.Config.Subjects {
		list.Remove(subject, "", s)
	}
	delete(t.full, s.ID)
	if len(t.full) == 0 {
		t.some.Store(false)
		t.Alert().Add(-1)
	}
	for _, release := range s.releases {
		release()
	}
	s.releases = nil
}

// expire ends the waits whose leader is silent or down (I2).
func (t *Throttle) expire() {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.config.Clock()
	for _, id := range slices.Sorted(maps.Keys(t.full)) {
		s := t.full[id]
		maps.DeleteFunc(s.leases, func(server peers.ServerID, r report) bool {
			leader, _ := t.config.Network.Peer(server)
			return now >= r.until || !leader.Up
		})
		t.endIfFree(s)
	}
	if t.armed = len(t.full) > 0; t.armed {
		t.config.Env.After(repeatEvery, t.expire)
	}
}

// Connected implements peers.Handler.
func (*Throttle) Connected(peers.Peer) {}

// Room implements peers.Handler.
func (*Throttle) Room(peers.ServerID, peers.Lane) {}

// Closed implements peers.Handler.
func (*Throttle) Closed(peers.ServerID) {}
