package catchup

import (
	"bytes"
	"errors"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/base/logging"
	"peregrine/internal/base/memory"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

const (
	pieceBytes  = 256 << 10
	readBytes   = 1 << 20 // of one call of snapshot.Next
	windowBytes = 2 << 20 // the receiver's limit for the bytes that are sent and not taken, see window
	// A receiver allows a further windowBytes for each windowTime of the round trip, up to windowBytesMax.
	windowTime     = 20 * time.Millisecond
	windowBytesMax = 16 << 20
	eventBytes     = 128 // the memory of an event

	idleTimeout = time.Minute
	downTimeout = 10 * time.Second
	sweepTime   = 100 * time.Millisecond
)

var (
	errPeerGone = errors.New("the other server is not reachable")
	errSilent   = errors.New("the other server has sent nothing for too long")
	errProtocol = errors.New("a frame of a snapshot is out of order")
)

// replica is the local replica of a group. Its methods are those of engine.Group and raft.Replica.
type replica interface {
	ID() raft.ReplicaID
	Title() string
	// Term returns the current term, and whether the replica is the raft leader in it.
	Term() (term raft.Term, leads bool)
	Extent() extent
	OpenSnapshot(to raft.ReplicaID, after store.Seq, ready func(snapshot, error))
	SnapshotSent(to raft.ReplicaID, ok bool)
	TakeSnapshot(from peers.ServerID, ready func(after store.Seq), done func(error)) install
}

// snapshot is an engine.Snapshot.
type snapshot interface {
	Next(size int, done func(piece []byte, err error))
	Close()
}

// install is an engine.Intake.
type install interface {
	Write(piece []byte)
	Room() bool
	Abort()
}

// network is the part of the fabric that shards use.
type network interface {
	peers.Sender
	Disconnect(peer peers.ServerID, reason error)
}

// environment is everything outside of a shard.
type environment struct {
	network   network
	up        func(peers.ServerID) bool
	roundTrip func(peers.ServerID) time.Duration
	find      func(raft.GroupID) replica // nil: the group does not run here
	clock     func() time.Duration
	ring      func()
	log       logging.DebugLog
}

// shard has the transfers of one shard of the engine.
type shard struct {
	environment

	size      memory.Counter // of inbox, in bytes
	mu        sync.Mutex     // guards inbox
	inbox     []event
	congested atomic.Bool // a frame may wait for room in a lane

	// Owned by the shard.
	sender
	receiver
	unsent  map[peers.ServerID][]message // frames other than pieces that wait for room, oldest first
	full    map[peers.ServerID]bool      // the lane has refused a frame
	frame   []byte
	buffers memory.Counter // of all transfers; the stores count the installed messages
	sweepAt time.Duration
}

// event is a message, or a change of the connection to a peer.
type event struct {
	from peers.ServerID
	message
	change change
	pooled *[pieceBytes]byte // holds the data; nil: the data is not from the pool
}

// pieces holds the memory of large pieces. Without it, a receiver allocates the whole snapshot a second time.
var pieces = sync.Pool{New: func() any { return new([pieceBytes]byte) }}

type change uint8

const (
	changeRoom change = iota + 1
	changeDown
	changeClosed
)

// newShard returns a shard that may have budget bytes in flight. The numbers of its transfers begin after first.
func newShard(env environment, budget int, first uint64) *shard {
	return &shard{
		environment: env,
		budget:      budget, number: first, sendings: map[target]*sending{}, numbered: map[uint64]*sending{},
		memory: math.MaxUint64, receivings: map[raft.GroupID]*receiving{},
		unsent: map[peers.ServerID][]message{}, full: map[peers.ServerID]bool{},
	}
}

// deliver queues a message whose data is borrowed. Any goroutine may call it.
func (s *shard) deliver(from peers.ServerID, m message) error {
	if s.size.Load() > 0 && s.size.Full() {
		return peers.ErrFull
	}
	e := event{from: from, message: m}
	if len(m.data) == pieceBytes {
		e.pooled = pieces.Get().(*[pieceBytes]byte)
		e.data = append(e.pooled[:0], m.data...)
	} else {
		e.data = bytes.Clone(m.data)
	}
	s.post(e)
	return nil
}

// post queues an event. Any goroutine may call it.
func (s *shard) post(e event) {
	if e.change == changeRoom && !s.congested.Load() {
		return
	}
	s.mu.Lock()
	s.inbox = append(s.inbox, e)
	s.size.Add(int64(eventBytes + len(e.data)))
	s.mu.Unlock()
	s.ring()
}

// receive handles the inbox.
func (s *shard) receive() {
	if s.size.Load() == 0 {
		return
	}
	s.mu.Lock()
	events := s.inbox
	s.inbox = nil
	s.size.Set(0)
	s.mu.Unlock()
	for i := range events {
		switch e := &events[i]; {
		case e.change == changeRoom:
			s.flush(e.from)
		case e.change != 0:
			s.peerGone(e.from, e.change == changeClosed)
		case e.kind <= kindCancel:
			s.fromLeader(e.from, &e.message)
		default:
			s.fromReceiver(e.from, &e.message)
		}
		if pooled := events[i].pooled; pooled != nil {
			pieces.Put(pooled)
		}
	}
}

// peerGone ends the transfers with a peer. The peer is told, because it may see no failure. While the connection lasts,
// a transfer gets a grace period: a restart costs the receiver a reload, which can make a slow receiver appear down again.
func (s *shard) peerGone(peer peers.ServerID, closed bool) {
	if closed {
		delete(s.unsent, peer)
	}
	for _, x := range s.all {
		switch {
		case x.to.Server() != peer:
		case !closed && x.stage < sendPausing:
			x.deadline = min(x.deadline, s.clock()+downTimeout)
		default:
			x.fail(errPeerGone)
		}
	}
	for _, x := range s.listReceivings() {
		switch {
		case x.from != peer:
		case !closed && x.install != nil:
			x.deadline = min(x.deadline, s.clock()+downTimeout)
		default:
			x.refuse(errPeerGone)
		}
	}
	s.flush(peer)
	if closed {
		delete(s.unsent, peer)
		delete(s.full, peer)
	}
}

// deadlineFor returns the time at which a transfer with a peer fails unless it makes further progress.
func (s *shard) deadlineFor(peer peers.ServerID) time.Duration {
	if s.up(peer) {
		return s.clock() + idleTimeout
	}
	return s.clock() + downTimeout
}

// step advances all transfers.
func (s *shard) step() {
	s.buffers.Set(int64(s.outstanding) + int64(s.held[classSmall]+s.held[classLarge])/3)
	if s.idle() {
		return
	}
	if now := s.clock(); now >= s.sweepAt {
		s.sweepAt = now + sweepTime
		for _, peer := range slices.Sorted(maps.Keys(s.full)) {
			s.flush(peer)
		}
		s.sweepSendings(now)
		s.sweepReceivings(now)
	}
	s.stepReceivings()
	s.stepSendings()
	if len(s.flowing) == 0 {
		s.frame = nil
	}
}

func (s *shard) idle() bool { return len(s.all) == 0 && len(s.receivings) == 0 && len(s.full) == 0 }

// wait returns the time until the next step is due, but at most limit.
func (s *shard) wait(limit time.Duration) time.Duration {
	if s.idle() {
		return limit
	}
	return min(limit, s.sweepAt-s.clock())
}

// tell sends a message other than a piece, now or when the lane has room.
func (s *shard) tell(to peers.ServerID, m message) {
	if !s.transmit(to, &m) {
		s.unsent[to] = append(s.unsent[to], m)
	}
}

// transmit returns false if the lane has no room.
func (s *shard) transmit(to peers.ServerID, m *message) bool {
	if s.full[to] {
		return false
	}
	s.frame = m.appendTo(s.frame[:0])
	s.congested.Store(true) // Room may be called before Send returns
	sent := s.network.Send(to, peers.LaneSnapshots, s.frame)
	if !sent {
		s.full[to] = true
	}
	s.congested.Store(len(s.full) > 0)
	return sent
}

// flush tries a full lane again.
func (s *shard) flush(to peers.ServerID) {
	delete(s.full, to)
	rest := s.unsent[to]
	for len(rest) > 0 && s.transmit(to, &rest[0]) {
		rest = rest[1:]
	}
	s.unsent[to] = rest
	if len(rest) == 0 {
		delete(s.unsent, to)
	}
}
