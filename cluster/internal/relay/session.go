package relay

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/seams/peers"
)

// session is one end of the lanes between two endpoints. The stream of a lane is: length u32 | frame | length u32 | …
type session struct {
	network *Network
	node    nodeID
	out     [peers.Lanes]outbox
	due     atomic.Bool // transmit may have work

	// Guarded by the router's lock.
	peer              peers.Peer
	epoch, theirEpoch uint64
	open              bool
	in                [peers.Lanes]inbox
	window            congestionWindow
	stamp, seen       uint64
	seenAt            time.Duration
	gaps              uint8
	silent            int  // ticks since the last segment
	spoke             bool // since the last tick
	answerDue         bool // a segment must leave, with or without data
	waits             bool // data waits for an acknowledgement or for credit
}

// outbox holds the bytes of a lane until they are acknowledged.
type outbox struct {
	mu      sync.Mutex // guards the next two
	bytes   []byte     // from the offset acknowledged on
	refused bool       // Handler.Room is due

	// Guarded by the router's lock.
	acknowledged, sent, credit uint64
	rewound                    uint64 // the stamp of the last segment before sent went back
}

// inbox holds the bytes of a lane that the handler has not taken.
type inbox struct {
	bytes            []byte
	received, credit uint64
	held             bool // the handler has refused the first frame
}

const (
	lengthBytes = 4
	frameMin    = 2
	creditBytes = 8 << 20
	// smallBytes is the size up to which data of the control lane needs no answer of its own.
	smallBytes = 1 << 10
)

var queueBytes = [peers.Lanes]int{peers.LaneControl: 4 << 20, peers.LaneEntries: 32 << 20, peers.LaneSnapshots: 8 << 20,
	peers.LaneRequests: 16 << 20}

var errPosition = errors.New("the position of a lane is impossible")

func (n *Network) newSession(node nodeID, peer peers.Peer, theirEpoch uint64) *session {
	n.router.epoch++
	s := &session{network: n, node: node, peer: peer, epoch: n.router.epoch, theirEpoch: theirEpoch,
		window: congestionWindow{bytes: windowFirst}, answerDue: true}
	for i := range s.in {
		s.in[i].credit = creditBytes
	}
	return s
}

// add queues a frame, unless the lane is full. Any goroutine may call it.
func (o *outbox) add(frame []byte, most int) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.bytes) > 0 && len(o.bytes)+len(frame) > most {
		o.refused = true
		return false
	}
	o.bytes = append(le.AppendUint32(o.bytes, uint32(len(frame))), frame...)
	return true
}

// unsent returns the bytes behind sent. They do not change.
func (o *outbox) unsent() []byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.bytes[o.sent-o.acknowledged:]
}

// acknowledge frees the bytes before an offset. room reports that half of a full lane is free.
func (o *outbox) acknowledge(offset uint64, most int) (room bool, err error) {
	if offset <= o.acknowledged {
		return false, nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if offset-o.acknowledged > uint64(len(o.bytes)) {
		return false, errPosition
	}
	if o.bytes = o.bytes[offset-o.acknowledged:]; len(o.bytes) == 0 {
		o.bytes = nil
	}
	o.acknowledged, o.sent = offset, max(o.sent, offset)
	room = o.refused && len(o.bytes) <= most/2
	o.refused = o.refused && !room
	return room, nil
}

// hear handles a segment of the open session. A segment that another one has overtaken counts as lost.
func (s *session) hear(g *segment, now time.Duration) error {
	if g.stamp <= s.seen {
		return nil
	}
	s.seen = g.stamp
	s.seenAt = now
	s.silent = 0
	if own := uint64(now.Microseconds()); g.seen != 0 && g.seen <= own && g.seenFor <= own-g.seen {
		s.window.adapt(now, time.Duration(own-g.seen-g.seenFor)*time.Microsecond)
	}
	for lane := range peers.Lanes {
		o := &s.out[lane]
		room, err := o.acknowledge(g.lanes[lane].received, queueBytes[lane])
		if err != nil {
			return err
		}
		o.credit = max(o.credit, g.lanes[lane].credit)
		if g.gaps&(1<<lane) != 0 && g.seen > o.rewound {
			o.sent = o.acknowledged
			o.rewound = s.stamp
			s.waits = true
		}
		if room {
			s.network.handler.Room(s.peer.Server, lane)
		}
	}
	if err := s.take(g.lane, g.lanes[g.lane].sent, g.data); err != nil {
		return err
	}
	s.gaps = 0
	for lane := range peers.Lanes {
		if g.lanes[lane].sent > s.in[lane].received {
			s.gaps |= 1 << lane
		}
	}
	s.answerDue = s.answerDue || s.gaps != 0 || len(g.data) > smallBytes || (len(g.data) > 0 && g.lane != peers.LaneControl)
	return nil
}

// take adds data that ends at an offset to a lane, unless bytes before it are missing.
func (s *session) take(lane peers.Lane, end uint64, data []byte) error {
	in := &s.in[lane]
	switch {
	case end > in.credit:
		return errPosition
	case end <= in.received || end-in.received > uint64(len(data)):
		return nil
	}
	data = data[uint64(len(data))-(end-in.received):]
	in.received = end
	if len(in.bytes) > 0 {
		in.bytes = append(in.bytes, data...)
		if in.held {
			return nil
		}
		return s.offer(lane)
	}
	rest, err := s.deliver(lane, data)
	in.bytes = append(in.bytes, rest...)
	return err
}

// offer passes the whole frames of an inbox to the handler.
func (s *session) offer(lane peers.Lane) (err error) {
	in := &s.in[lane]
	if in.bytes, err = s.deliver(lane, in.bytes); len(in.bytes) == 0 {
		in.bytes = nil
	}
	return err
}

// deliver passes the whole frames in b to the handler, and returns the bytes that are left.
func (s *session) deliver(lane peers.Lane, b []byte) (rest []byte, _ error) {
	in := &s.in[lane]
	for len(b) >= lengthBytes {
		size := le.Uint32(b)
		if size < frameMin || size > peers.FrameBytesMax {
			return nil, fmt.Errorf("frame of %d bytes, allowed are %d to %d", size, frameMin, peers.FrameBytesMax)
		}
		end := lengthBytes + int(size)
		if end > len(b) {
			break
		}
		switch err := s.network.handler.Receive(s.peer.Server, lane, b[lengthBytes:end:end]); {
		case errors.Is(err, peers.ErrFull):
			in.held = true
			return b, nil
		case err != nil:
			return nil, err
		}
		b = b[end:]
	}
	s.answerDue = s.answerDue || in.held
	in.held = false
	in.credit = in.received + creditBytes
	return b, nil
}

func (s *session) holds() bool {
	for i := range s.in {
		if s.in[i].held {
			return true
		}
	}
	return false
}

func (s *session) offerHeld() error {
	for lane := range peers.Lanes {
		if s.in[lane].held {
			if err := s.offer(lane); err != nil {
				return err
			}
		}
	}
	return nil
}

// transmit sends as much as credit and window allow. The lanes take turns, beginning behind the one that was served last.
func (s *session) transmit(now time.Duration) {
	s.waits = false
	for s.sendData(peers.LaneControl, dataBytesMax, now) {
	}
	for idle := 0; idle < int(peers.Lanes)-1; idle++ {
		lane := 1 + s.window.turn%(peers.Lanes-1)
		s.window.turn = lane
		if s.sendData(lane, s.room(), now) {
			idle = -1
		}
	}
	if s.answerDue {
		s.sendSegment(peers.LaneControl, nil, now)
	}
}

// room returns the size of the next data outside the control lane.
func (s *session) room() uint64 {
	var flying uint64
	for lane := peers.LaneControl + 1; lane < peers.Lanes; lane++ {
		flying += s.out[lane].sent - s.out[lane].acknowledged
	}
	if flying >= s.window.bytes {
		s.window.filled = true
		return 0
	}
	return dataBytesMax
}

// sendData sends one segment of a lane, and reports whether it has done so.
func (s *session) sendData(lane peers.Lane, room uint64, now time.Duration) bool {
	o := &s.out[lane]
	data := o.unsent()
	if len(data) == 0 {
		return false
	}
	n := min(uint64(len(data)), room, o.credit-min(o.sent, o.credit))
	o.sent += n
	if n > 0 && s.sendSegment(lane, data[:n], now) {
		return true
	}
	o.sent -= n
	s.waits = true
	return false
}

func (s *session) sendSegment(lane peers.Lane, data []byte, now time.Duration) bool {
	r := s.network.router
	s.stamp = max(s.stamp+1, uint64(now.Microseconds()))
	g := segment{to: s.node, from: r.self, toEpoch: s.theirEpoch, fromEpoch: s.epoch, stamp: s.stamp, gaps: s.gaps, lane: lane,
		seen: s.seen, seenFor: uint64(max(now-s.seenAt, 0).Microseconds())}
	for i := range g.lanes {
		g.lanes[i] = position{s.out[i].sent, s.in[i].received, s.in[i].credit}
	}
	r.packet = append(g.appendHead(r.packet[:0]), data...)
	if !r.send(s.node, r.packet) {
		return false
	}
	s.spoke, s.answerDue = true, false
	return true
}
