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
)

// A Throttle knows which streams of other servers are full, so that their producers can pause the clients of this server.
// It is the peers.Handler for peers.PartAdmission.
type Throttle struct {
	config Config
	some   atomic.Bool // full has entries

	mu    sync.Mutex // guards the rest, and the fields of each fullStream
	full  map[assignment.ID]*fullStream
	armed bool // expire will run
}

// fullStream is a stream whose publishers wait.
type fullStream struct {
	leases   map[peers.ServerID]report // the last one of each reporter; a hand-over has two reporters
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

// NewThrottle returns a throttle without full streams.
func NewThrottle(c Config) *Throttle {
	return &Throttle{config: c, full: map[assignment.ID]*fullStream{}}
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
			t.endIfFree(id, s)
		}
	}
	return nil
}

// begin pauses the publishers of a stream, or renews the lease.
func (t *Throttle) begin(id assignment.ID, leader peers.ServerID, distance backpressure.Distance) {
	s := t.full[id]
	if s == nil {
		if t.config.Streams.ByID(id) == nil {
			return
		}
		s = &fullStream{leases: map[peers.ServerID]report{}}
		t.full[id] = s
		t.some.Store(true)
	}
	s.leases[leader] = report{t.config.Clock() + lease, distance}
	s.updateDistance()
	if !t.armed {
		t.armed = true
		t.config.Env.After(repeatEvery, t.expire)
	}
}

// endIfFree releases the publishers of a stream that no server reports as full.
func (t *Throttle) endIfFree(id assignment.ID, s *fullStream) {
	s.updateDistance()
	if len(s.leases) == 0 {
		delete(t.full, id)
		t.some.Store(len(t.full) > 0)
	}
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
		t.endIfFree(id, s)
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
