package delivery

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"strings"
	"unsafe"

	"peregrine/account"
	"peregrine/codec"
	"peregrine/internal/seams/peers"
)

// A mark orders a request to JetStream after its sender's publishes, see capture.go. On a route it is the name of a queue group that
// nobody can join, so a server that does not know marks delivers the message as usual.
//
// After the prefix, it has a peers.Position in hexadecimal digits: server u64 | number u64 | start u64 | 0 u8, little-endian.
const (
	markPrefix     = "$JS.MARK."
	positionPrefix = markPrefix + "p"
	keyBytes       = 25
)

// marking is the mark of a message.
type marking struct {
	after peers.Position
	name  string // on a route; it points into room
	room  [len(positionPrefix) + 2*keyBytes]byte
}

// sequencing is the peers.Sequencer of a hub.
type sequencing struct {
	peers.Sequencer
	loops []markingLoop
}

// markingLoop belongs to one loop.
type markingLoop struct {
	marked   Subscription // stands for a remote subscription, and names a mark as its queue group
	markings []*marking   // by depth
	_        [64]byte     // keeps different loops in different cache lines
}

// SetSequencer lets s mark the requests to JetStream from now on. nil ends that. Any goroutine may call it.
func (h *Hub) SetSequencer(s peers.Sequencer) {
	if s == nil {
		h.sequencing.Store(nil)
		return
	}
	h.sequencing.Store(&sequencing{Sequencer: s, loops: make([]markingLoop, len(h.dispatchers))})
}

// isMark reports whether the name of a queue group is reserved for marks.
func isMark(queue string) bool { return strings.HasPrefix(queue, markPrefix) }

// newMarking returns a marking that is valid until the end of the present message of d.
func (s *sequencing) newMarking(d *Dispatcher, after peers.Position) *marking {
	l := &s.loops[d.Index]
	for len(l.markings) <= d.depth {
		l.markings = append(l.markings, new(marking))
	}
	l.markings[d.depth].set(after)
	return l.markings[d.depth]
}

func (k *marking) set(after peers.Position) {
	var key [keyBytes]byte
	for i, n := range [...]uint64{uint64(after.Server), after.Number, after.Start} {
		binary.LittleEndian.PutUint64(key[8*i:], n)
	}
	name := hex.AppendEncode(append(k.room[:0], positionPrefix...), key[:])
	k.after = after
	k.name = unsafe.String(&name[0], len(name))
}

// findMark returns the position in the first mark among the queue groups of a message.
func findMark(groups codec.Names) (_ peers.Position, ok bool) {
	for len(groups) > 0 {
		var name []byte
		name, groups = groups.Next()
		digits, ok := bytes.CutPrefix(name, []byte(positionPrefix))
		if !ok || len(digits) != 2*keyBytes {
			continue
		}
		var key [keyBytes]byte
		if _, err := hex.Decode(key[:], digits); err == nil {
			le := binary.LittleEndian
			return peers.Position{Server: peers.ServerID(le.Uint64(key[:])), Number: le.Uint64(key[8:]), Start: le.Uint64(key[16:])}, true
		}
	}
	return peers.Position{}, false
}

// readMark reads the mark of a message from a link before any receiver has it.
func (d *Dispatcher) readMark(s *sequencing, m *Message, groups codec.Names) {
	if len(groups) == 0 || m.From.Kind != account.Routes || m.From.Conn == nil {
		return
	}
	if after, ok := findMark(groups); ok {
		m.marking = s.newMarking(d, after)
	}
}

// receiveMarked is receive for a message with a marking.
func (d *Dispatcher) receiveMarked(m *Message, sub *Subscription) bool {
	link := linkOf(sub)
	if link == nil {
		return sub.Via.Receive(d, m, sub)
	}
	taken := d.forward(m, sub)
	if taken && link.Neighbour != nil && link.Neighbour.StreamTags {
		d.forwardMark(m, sub)
	}
	return taken
}

// forwardMark adds the mark to a message that takes the route of a subscription.
func (d *Dispatcher) forwardMark(m *Message, sub *Subscription) {
	s := d.hub.sequencing.Load()
	if s == nil {
		return
	}
	as := &s.loops[d.Index].marked
	as.Via = sub.Via
	as.Remote = true
	as.Distance = sub.Distance
	as.SID = sub.SID
	as.Queue = m.marking.name
	sub.Via.Receive(d, m, as)
}
