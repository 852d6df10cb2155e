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

// A mark tells what JetStream has to do with a message. On a route it is the name of a queue group that nobody can join, so a
// server that does not know marks delivers the message as usual.
//
//	$JS.MARK.p<key>   a request; the key holds a peers.Position, see capture.go
//	$JS.MARK.s        for all receivers except streams
//	$JS.MARK.r<key>   for streams alone; the last byte of the key is 1 if a former leader may have stored the message
//
// A key is in hexadecimal digits: server u64 | number u64 | start u64 | u8, little-endian. Only version 0.3.0 sends the last two marks,
// for a publish without a number that has waited for a leader.
const markPrefix = "$JS.MARK."

const (
	markPosition = 'p'
	markSkip     = 's'
	markReplay   = 'r'

	keyBytes = 25
)

// marking is the mark of a message.
type marking struct {
	after peers.Position
	name  string // on a route; it points into room
	room  [len(markPrefix) + 1 + 2*keyBytes]byte
}

var skipMarking = new(marking)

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

// streamReceiver is implemented by the receivers of JetStream.
type streamReceiver interface{ IsStream() }

func isStream(sub *Subscription) bool {
	_, ok := sub.Via.(streamReceiver)
	return ok && sub.Role != StreamCapture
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
	name := hex.AppendEncode(append(append(k.room[:0], markPrefix...), markPosition), key[:])
	k.after = after
	k.name = unsafe.String(&name[0], len(name))
}

// findMark returns the first mark among the queue groups of a message, or 0.
func findMark(groups codec.Names) (mark byte, key [keyBytes]byte) {
	for len(groups) > 0 {
		var name []byte
		name, groups = groups.Next()
		rest, ok := bytes.CutPrefix(name, []byte(markPrefix))
		switch {
		case !ok || len(rest) == 0:
		case rest[0] == markSkip:
			return markSkip, key
		case (rest[0] == markReplay || rest[0] == markPosition) && len(rest) == 1+2*keyBytes:
			if _, err := hex.Decode(key[:], rest[1:]); err == nil {
				return rest[0], key
			}
		}
	}
	return 0, key
}

func positionOf(key [keyBytes]byte) peers.Position {
	le := binary.LittleEndian
	return peers.Position{Server: peers.ServerID(le.Uint64(key[:])), Number: le.Uint64(key[8:]), Start: le.Uint64(key[16:])}
}

// arrives reads the mark of a message from a link before any receiver has it. It returns false if nothing is left to do.
func (d *Dispatcher) arrives(s *sequencing, m *Message, groups codec.Names, r *Receivers) bool {
	if len(groups) == 0 || m.From.Kind != account.Routes || m.From.Conn == nil {
		return true
	}
	switch mark, key := findMark(groups); mark {
	case markPosition:
		m.marking = s.newMarking(d, positionOf(key))
	case markSkip:
		m.marking = skipMarking
	case markReplay:
		mayBeStored := key[keyBytes-1] != 0 // then its publisher gets no answer, rather than a second copy in the stream
		for _, sub := range r.Plain {
			if isStream(sub) && !mayBeStored {
				sub.Via.Receive(d, m, sub)
			}
		}
		return false
	}
	return true
}

// receiveMarked is receive for a message with a marking.
func (d *Dispatcher) receiveMarked(m *Message, sub *Subscription) bool {
	link := linkOf(sub)
	if link == nil {
		return (m.marking != skipMarking || !isStream(sub)) && sub.Via.Receive(d, m, sub)
	}
	taken := d.forward(m, sub)
	if taken && m.marking != skipMarking && link.Neighbour != nil && link.Neighbour.StreamTags {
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
