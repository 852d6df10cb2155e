package peer

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/cluster/internal/detector"
	"peregrine/cluster/internal/link"
	"peregrine/internal/base/memory"
	"peregrine/internal/seams/peers"
	"peregrine/loop"
)

// lane is one connection of a session. It implements loop.SecureHandler.
type lane struct {
	network *Network
	conn    *loop.Conn
	remote  netip.AddrPort
	session *session   // nil if the connection was refused
	number  peers.Lane // index in session.lanes
	kind    peers.Lane // number, or LaneEntries for a further connection
	flusher func()     // flush, without an allocation for each post

	calling sync.Mutex // held during Handler.Receive and Room

	queued atomic.Int64 // bytes that the connection has not got yet; changed under mu

	mu      sync.Mutex // guards the next six
	queue   []byte     // frames with their lengths
	posted  bool       // flush will run
	refused bool       // Handler.Room is due
	wrote   bool       // since the last tick
	length  [lengthBytes]byte
	parts   [2][]byte // length and frame, for put

	// Owned by the loop.
	connect  []byte // the CONNECT that follows the TLS handshake
	greeted  bool   // frames follow
	tracked  *detector.Conn
	spare    []byte
	buffers  memory.Counter // capacity of queue and spare
	held     []byte         // a frame that the handler has refused
	unrouted int            // ticks without a route to the server
	unready  int            // ticks before the session was complete
	ticker   loop.Timer
	retry    loop.Timer // offers held again
	drain    loop.Timer // looks whether the lane has room again
}

const (
	lengthBytes = 4
	frameMin    = 2

	// Frames of this package: part 0, then one of these kinds. Unknown kinds are ignored.
	partOwn    = 0
	ownAlive   = 0
	ownCluster = 1 // followed by the id as u64

	unreadyTicks  = 5
	unroutedTicks = 3
	pollTime      = 2 * time.Millisecond
	spareBytes    = 1 << 20
)

// queueBytes bounds the bytes that wait for the sockets of each kind of lane.
var queueBytes = [peers.Lanes]int{peers.LaneControl: 4 << 20, peers.LaneEntries: 32 << 20, peers.LaneSnapshots: 4 << 20,
	peers.LaneRequests: 16 << 20}

// scarceBytes replaces queueBytes while the outbound memory of the server is scarce.
const scarceBytes = 2 << 20

// limit returns the bytes that may wait for all connections of the lane's kind.
func (l *lane) limit() int {
	if l.network.group.Scarce() {
		return scarceBytes
	}
	return queueBytes[l.kind]
}

// share returns the part of a limit that the other connections of the lane's kind cannot take. Half of the limit is common.
func (l *lane) share(limit int) int {
	if l.kind == peers.LaneEntries {
		return limit / (2 * l.session.entryLanes)
	}
	return limit / 2
}

// waiting returns the bytes that wait for the socket. Any goroutine may call it.
func (l *lane) waiting() int { return int(l.queued.Load() + l.conn.Pending()) }

// mayHold reports whether so many bytes may wait for the socket. It looks at other connections only if this one has a backlog.
func (l *lane) mayHold(bytes int) bool {
	if bytes <= l.share(scarceBytes) {
		return true
	}
	limit := l.limit()
	share := l.share(limit)
	if bytes <= share {
		return true
	}
	for i := 0; l.kind == peers.LaneEntries && i < l.session.entryLanes; i++ {
		if other := l.session.entryLane(i); other != l {
			bytes += max(other.waiting(), share)
		}
	}
	return bytes <= limit
}

// laneLimits has no write deadline. A receiver may pause a lane for long, and its signs of life show that it is there.
var laneLimits = &loop.Limits{NeverStalled: true, Bounded: true}

func (n *Network) newLane(c *loop.Conn, remote netip.AddrPort) *lane {
	l := &lane{network: n, conn: c, remote: remote}
	l.flusher = l.flush
	if hub := n.registry.Config.Hub; hub != nil {
		l.buffers.Attach(hub.Memory().Pool(memory.Lanes))
	}
	c.SetLimits(laneLimits)
	return l
}

// attach adds the lane to a session. The caller holds the network's lock.
func (l *lane) attach(s *session, number peers.Lane) {
	l.session = s
	l.number = number
	l.kind = number
	s.lanes[number] = l
	if number >= peers.Lanes {
		l.kind = peers.LaneEntries
	}
	l.awaitTick()
	l.track()
}

var laneRoles = [peers.Lanes]string{peers.LaneControl: "JetStream heartbeats", peers.LaneEntries: "JetStream entries",
	peers.LaneSnapshots: "JetStream snapshots", peers.LaneRequests: "JetStream requests"}

// track has the detector watch the lane. The caller holds the network's lock.
func (l *lane) track() {
	if l.conn.Gone() {
		return
	}
	s := l.session
	dialler := s.process
	if s.dialled {
		dialler, _ = l.network.routes.Process()
	}
	spec := detector.Spec{Process: s.process, Key: fmt.Sprintf("%s %d %d", dialler, s.number, l.number), Role: laneRoles[l.kind],
		Address: l.remote.String(), Lane: true}
	l.tracked = l.network.registry.Detector.Track(spec, link.Socket{Conn: l.conn, Filler: func() {
		if l.greeted {
			l.send([]byte{partOwn, ownAlive}, false)
		}
	}})
}

// padding is a sign of life that exceeds a jumbo frame. The heartbeats of a session follow it, so a server whose network loses large
// packets stays down, however often it connects.
var padding = [10 << 10]byte{partOwn, ownAlive}

func clusterFrame(id uint64) []byte {
	return binary.LittleEndian.AppendUint64([]byte{partOwn, ownCluster}, id)
}

// send writes or queues a frame. Any goroutine may call it.
func (l *lane) send(frame []byte, limited bool) bool {
	l.mu.Lock()
	waiting := l.waiting()
	full := limited && waiting > 0 && !l.mayHold(waiting+len(frame))
	if full {
		l.refused = true
	} else {
		l.put(frame, waiting == 0)
	}
	post := !l.posted && (full || len(l.queue) > 0)
	l.posted = l.posted || post
	l.mu.Unlock()
	if post {
		l.conn.Loop().Post(l.flusher)
	}
	return !full
}

// put gives a frame to the socket if the lane is idle, and queues the rest. So most frames are not copied, and wake no
// loop. The caller holds the lock.
func (l *lane) put(frame []byte, idle bool) {
	binary.LittleEndian.PutUint32(l.length[:], uint32(len(frame)))
	sent := 0
	if idle {
		l.parts = [2][]byte{l.length[:], frame}
		sent = l.conn.TryWrite(l.parts[:])
		l.parts[1] = nil
	}
	l.queue = append(append(l.queue, l.length[min(sent, lengthBytes):]...), frame[max(sent-lengthBytes, 0):]...)
	l.queued.Add(int64(lengthBytes + len(frame) - sent))
	l.wrote = true
}

// flush moves the queue to the connection.
func (l *lane) flush() {
	l.mu.Lock()
	frames := l.queue
	l.queue = l.spare
	l.posted = false
	l.mu.Unlock()
	l.write(frames)
	l.spare = frames[:0]
	if cap(frames) > spareBytes && len(frames) < cap(frames)/16 {
		l.spare = nil
	}
	l.mu.Lock()
	l.queued.Add(-int64(len(frames)))
	refused := l.refused
	capacity := cap(l.queue) + cap(l.spare)
	l.mu.Unlock()
	if !l.conn.Gone() {
		l.buffers.Set(int64(capacity))
	}
	if refused && !l.drain.Armed() && !l.conn.Gone() {
		l.conn.Loop().AfterFunc(&l.drain, pollTime, l.watchRoom)
	}
}

func (l *lane) write(b []byte) {
	if len(b) == 0 {
		return
	}
	if q := l.conn.Loop().Queue(l.conn, len(b)); q != nil {
		l.conn.Loop().Append(q, b)
	}
}

// watchRoom tells the handler when a full lane is back within its share.
func (l *lane) watchRoom() {
	l.mu.Lock()
	room := l.waiting() <= l.share(l.limit())
	l.refused = !room
	l.mu.Unlock()
	if !room {
		l.conn.Loop().AfterFunc(&l.drain, pollTime, l.watchRoom)
		return
	}
	l.calling.Lock()
	defer l.calling.Unlock()
	if s := l.session; s.err == nil {
		l.network.handler.Room(s.peer.Server, l.kind)
	}
}

// Secured implements loop.SecureHandler.
func (l *lane) Secured(c *loop.Conn, err error) {
	if err != nil {
		c.Close(fmt.Errorf("TLS handshake: %w", err))
		return
	}
	l.write(l.connect)
	l.connect = nil
}

// Data implements loop.Handler.
func (l *lane) Data(c *loop.Conn, b []byte, _ *loop.Shared) (consumed, need int) {
	if l.session == nil {
		return len(b), 0
	}
	consumed, err := l.greeting(b)
	for err == nil && l.greeted && l.held == nil && consumed < len(b) {
		var frame []byte
		if frame, need, err = nextFrame(b[consumed:]); frame == nil {
			break
		}
		consumed += lengthBytes + len(frame)
		if err = l.deliver(frame); err == peers.ErrFull {
			err, l.held = nil, bytes.Clone(frame) // the loop keeps no large frame for later
			c.PauseReading(true)
			c.Loop().AfterFunc(&l.retry, pollTime, l.deliverHeld)
		}
		if c.Loop().Spent() {
			break
		}
	}
	if err != nil {
		c.Abort(err)
		return len(b), 0
	}
	return consumed, need
}

// nextFrame returns the first frame of b. If that frame is incomplete, need is its size together with its length, or 0.
func nextFrame(b []byte) (frame []byte, need int, err error) {
	if len(b) < lengthBytes {
		return nil, 0, nil
	}
	size := binary.LittleEndian.Uint32(b)
	if size < frameMin || size > peers.FrameBytesMax {
		return nil, 0, fmt.Errorf("frame of %d bytes, allowed are %d to %d", size, frameMin, peers.FrameBytesMax)
	}
	if need = lengthBytes + int(size); need > len(b) {
		return nil, need, nil
	}
	return b[lengthBytes:need], 0, nil
}

func (l *lane) deliver(frame []byte) error {
	n := l.network
	s := l.session
	if frame[0] == partOwn {
		if frame[1] == ownCluster && len(frame) == 10 {
			return n.heardCluster(s, peers.ClusterID(binary.LittleEndian.Uint64(frame[2:])))
		}
		return nil
	}
	l.calling.Lock()
	defer l.calling.Unlock()
	switch {
	case s.err != nil:
		return s.err
	case !s.complete:
		return peers.ErrFull // the answer on another lane is still on its way
	}
	err := n.handler.Receive(s.peer.Server, l.kind, frame)
	if errors.Is(err, peers.ErrFull) {
		return peers.ErrFull
	}
	return err
}

func (l *lane) deliverHeld() {
	switch err := l.deliver(l.held); err {
	case peers.ErrFull:
		l.conn.Loop().AfterFunc(&l.retry, pollTime, l.deliverHeld)
	case nil:
		l.held = nil
		l.conn.PauseReading(false)
	default:
		l.conn.Abort(err)
	}
}

func (l *lane) awaitTick() {
	if !l.conn.Gone() {
		l.conn.Loop().AfterFunc(&l.ticker, l.network.timing.tick, l.tick)
	}
}

// tick sends a sign of life, and ends a session that is incomplete or has no route. It counts ticks instead of time, so a pause of
// this process ends nothing.
func (l *lane) tick() {
	n := l.network
	s := l.session
	n.mu.RLock()
	complete, routed := s.complete, true
	if l.number == peers.LaneControl {
		_, routed = n.target(s.process)
	}
	n.mu.RUnlock()
	l.unrouted++
	if routed {
		l.unrouted = 0
	}
	if !complete {
		l.unready++
	}
	switch {
	case l.unready > unreadyTicks:
		l.conn.Abort(errors.New("the handshake takes too long"))
	case l.unrouted > unroutedTicks:
		l.conn.Abort(errors.New("there is no route to the server"))
	default:
		l.showLife()
		if l.buffers.Load() > spareBytes {
			l.flush() // frees the buffers of an idle lane
		}
		l.awaitTick()
	}
}

// showLife sends a sign of life, unless another frame has left since the last call.
func (l *lane) showLife() {
	l.mu.Lock()
	due := l.greeted && !l.wrote
	l.mu.Unlock()
	if due {
		l.send([]byte{partOwn, ownAlive}, false)
	}
	l.mu.Lock()
	l.wrote = false
	l.mu.Unlock()
}

// Closed implements loop.Handler.
func (l *lane) Closed(c *loop.Conn, err error) {
	l.tracked.End()
	l.buffers.Set(0)
	c.Loop().Cancel(&l.ticker)
	c.Loop().Cancel(&l.retry)
	c.Loop().Cancel(&l.drain)
	if err == nil {
		err = errors.New("connection closed")
	}
	if s := l.session; s != nil {
		l.network.soon(func() { l.network.end(s, err) }) // a write under the lock may have closed the connection
	}
}
