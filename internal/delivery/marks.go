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

// A mark tells what a stream has to do with a message. On a route it is the name of a queue group that nobody can join, so a
// server that does not know marks delivers the message as usual.
//
//	$JS.MARK.s           for all receivers except streams
//	$JS.MARK.t<key>   for all receivers; the stream notes the idempotency key
//	$JS.MARK.r<key>   for streams alone
//	$JS.MARK.p<key>  a request; the key holds a peers.Position, see capture.go
//
// An idempotency key is in hexadecimal digits: origin u64 | number u64 | term u64 | again u8, little-endian.
const markPrefix = "$JS.MARK."

const (
	markSkip       = 's'
	markIdempotent = 't'
	markReplay     = 'r'
	markPosition   = 'p'

	idempotencyKeyBytes = 25
)

// marking is the mark of a message with its idempotency key.
type marking struct {
	mark   byte
	key    peers.IdempotencyKey
	leader peers.LinkID // if not 0, the mark is markSkip for all other servers
	name   string       // on a route; it may point into room
	room   [len(markPrefix) + 1 + 2*idempotencyKeyBytes]byte
}

// These markings differ only in the reason.
var keptMarking, refusedMarking = &marking{mark: markSkip, name: skipName}, &marking{mark: markSkip, name: skipName}

const skipName = markPrefix + string(markSkip)

// streamReceiver is implemented by the receivers of JetStream.
type streamReceiver interface{ IsStream() }

func isStream(sub *Subscription) bool {
	_, ok := sub.Via.(streamReceiver)
	return ok && sub.Role != StreamCapture
}

// isMark reports whether the name of a queue group is reserved for marks.
func isMark(queue string) bool { return strings.HasPrefix(queue, markPrefix) }

// newMarking returns a marking that is valid until the end of the present message.
func (l *gateLoop) newMarking(mark byte, t peers.IdempotencyKey) *marking {
	for len(l.markings) <= l.d.depth {
		l.markings = append(l.markings, new(marking))
	}
	s := l.markings[l.d.depth]
	s.set(mark, t)
	return s
}

func (s *marking) set(mark byte, t peers.IdempotencyKey) {
	var raw [idempotencyKeyBytes]byte
	for i, n := range [...]uint64{t.Origin, t.Number, t.Term} {
		binary.LittleEndian.PutUint64(raw[8*i:], n)
	}
	if t.Again {
		raw[idempotencyKeyBytes-1] = 1
	}
	name := hex.AppendEncode(append(append(s.room[:0], markPrefix...), mark), raw[:])
	s.mark = mark
	s.key = t
	s.leader = 0
	s.name = unsafe.String(&name[0], len(name))
}

// skips reports whether the streams of a server must leave the message alone.
func (s *marking) skips(server peers.LinkID) bool {
	return s.mark == markSkip || (s.leader != 0 && s.leader != server)
}

// findMark returns the first mark among the queue groups of a message, or 0.
func findMark(groups codec.Names) (mark byte, t peers.IdempotencyKey) {
	for len(groups) > 0 {
		var name []byte
		name, groups = groups.Next()
		rest, ok := bytes.CutPrefix(name, []byte(markPrefix))
		switch {
		case !ok || len(rest) == 0:
		case rest[0] == markSkip:
			return markSkip, t
		case (rest[0] == markIdempotent || rest[0] == markReplay || rest[0] == markPosition) && len(rest) == 1+2*idempotencyKeyBytes:
			var raw [idempotencyKeyBytes]byte
			if _, err := hex.Decode(raw[:], rest[1:]); err == nil {
				le := binary.LittleEndian
				return rest[0], peers.IdempotencyKey{Origin: le.Uint64(raw[:]), Number: le.Uint64(raw[8:]), Term: le.Uint64(raw[16:]),
					Again: raw[24] != 0}
			}
		}
	}
	return 0, t
}

// arrives looks at a message from a route before any receiver has it. It returns false if nothing is left to do.
func (d *Dispatcher) arrives(g *gating, m *Message, groups codec.Names, r *Receivers) bool {
	switch {
	case m.From.Kind != account.Routes || m.From.Conn == nil:
		return true
	case len(m.Reply) == 0 && peers.LooksAnswered(m.Payload) && g.Answered(peers.LinkID(m.From.linkID()), m.Subject):
		return false
	case len(groups) == 0:
		return true
	}
	mark, key := findMark(groups)
	if mark != 0 {
		key.Route = peers.LinkID(m.From.linkID())
		m.marking = g.on(d).newMarking(mark, key)
	}
	if mark != markReplay {
		return true
	}
	for _, sub := range r.Plain {
		if isStream(sub) {
			sub.Via.Receive(d, m, sub)
		}
	}
	return false
}

// receiveMarked is receive for a message with a marking.
func (d *Dispatcher) receiveMarked(m *Message, sub *Subscription) bool {
	switch link := linkOf(sub); {
	case link == nil:
		return (!m.marking.skips(peers.OwnServer) || !isStream(sub)) && sub.Via.Receive(d, m, sub)
	case m.marking.mark == markPosition:
		return d.forwardSequenced(m, sub, link)
	case sub.Queue != "" || link.Kind != account.Routes || (m.From != nil && m.From.Relays):
		return d.forward(m, sub)
	case !m.marking.skips(peers.LinkID(link.Conn.ID())):
		return d.forwardMarked(m, sub, m.marking.name)
	default:
		return d.forwardSkipped(m, sub, link)
	}
}

// forwardMarked sends a message with a mark to the route of a plain subscription.
func (d *Dispatcher) forwardMarked(m *Message, sub *Subscription, name string) bool {
	g := d.hub.gate.Load()
	if g == nil {
		return false
	}
	as := &g.on(d).marked
	as.Via = sub.Via
	as.Remote = true
	as.Distance = sub.Distance
	as.SID = sub.SID
	as.Queue = name
	return sub.Via.Receive(d, m, as)
}
