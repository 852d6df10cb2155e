package api

import (
	"bytes"
	"cmp"
	"math"
	"strconv"

	"peregrine/sublist"
)

// The reply subject of a delivered message is its ack subject: a client acknowledges by
// publishing to it. There are two forms. Servers send the second one if they have a domain or
// a feature flag says so, and understand both:
//
//	$JS.ACK.<stream>.<consumer>.<deliveries>.<stream seq>.<consumer seq>.<time>.<pending>
//	$JS.ACK.<domain or _>.<account hash>.<the same from stream on>[.<anything>…]
//
// Flow control subjects have the same two forms. A client answers them when it has processed
// everything before:
//
//	$JS.FC.<stream>.<consumer>.<4 characters>
//	$JS.FC.<domain or _>.<account hash>.<stream>.<consumer>.<4 characters>
const (
	AckPrefix         = "$JS.ACK."
	FlowControlPrefix = "$JS.FC."
)

const (
	ackTokens1 = 9
	ackTokens2 = 11 // at least
)

// Ack is what an ack subject says. Deliveries begins with 1; Time is when the message was
// stored, in Unix nanoseconds; Pending counts the messages that are still to come.
type Ack struct {
	Stream, Consumer []byte // borrowed from the subject
	Deliveries       uint64
	StreamSeq        uint64
	ConsumerSeq      uint64
	Time             int64
	Pending          uint64
}

// AppendAckPrefix appends the part of an ack subject that all of a consumer's have in
// common, with the dot at its end. With a hash, of Hash(account), it is the second form.
func AppendAckPrefix(dst []byte, domain, hash, stream, consumer string) []byte {
	return appendConsumerPrefix(append(dst, AckPrefix...), domain, hash, stream, consumer)
}

// AppendFlowControlPrefix is AppendAckPrefix for flow control subjects.
func AppendFlowControlPrefix(dst []byte, domain, hash, stream, consumer string) []byte {
	return appendConsumerPrefix(append(dst, FlowControlPrefix...), domain, hash, stream, consumer)
}

func appendConsumerPrefix(dst []byte, domain, hash, stream, consumer string) []byte {
	if hash != "" {
		domain = cmp.Or(domain, "_")
		dst = append(append(append(append(dst, domain...), '.'), hash...), '.')
	}
	return append(append(append(append(dst, stream...), '.'), consumer...), '.')
}

// AppendAck appends an ack subject: prefix, of AppendAckPrefix, and a's numbers.
func AppendAck(dst, prefix []byte, a *Ack) []byte {
	dst = append(dst, prefix...)
	dst = append(strconv.AppendUint(dst, a.Deliveries, 10), '.')
	dst = append(strconv.AppendUint(dst, a.StreamSeq, 10), '.')
	dst = append(strconv.AppendUint(dst, a.ConsumerSeq, 10), '.')
	dst = append(strconv.AppendInt(dst, a.Time, 10), '.')
	return strconv.AppendUint(dst, a.Pending, 10)
}

// An AckWriter appends the ack subjects of one consumer. It remembers the numbers of the last
// one as text: most of them stay, or change by one. The zero value is ready.
type AckWriter struct {
	stream, consumer, time, pending numeral
}

// Append is AppendAck.
func (w *AckWriter) Append(dst, prefix []byte, a *Ack) []byte {
	if a.Time < 0 {
		return AppendAck(dst, prefix, a)
	}
	dst = append(strconv.AppendUint(append(dst, prefix...), a.Deliveries, 10), '.')
	dst = append(w.stream.append(dst, a.StreamSeq), '.')
	dst = append(w.consumer.append(dst, a.ConsumerSeq), '.')
	dst = append(w.time.append(dst, uint64(a.Time)), '.')
	return w.pending.append(dst, a.Pending)
}

// numeral is a number with its decimal text.
type numeral struct {
	n    uint64
	size uint8 // 0: no text yet
	text [20]byte
}

// append makes n the number and appends its text.
func (t *numeral) append(dst []byte, n uint64) []byte {
	if t.size == 0 || n != t.n {
		last := &t.text[max(t.size, 1)-1]
		switch {
		case t.size > 0 && n > t.n && n == t.n+1 && *last != '9':
			*last++
		case t.size > 0 && n < t.n && n == t.n-1 && *last != '0':
			*last--
		default:
			t.size = uint8(len(strconv.AppendUint(t.text[:0], n, 10)))
		}
		t.n = n
	}
	return append(dst, t.text[:t.size]...)
}

// ParseAck reads an ack subject of either form; subject is borrowed. ok is false if it is
// none.
func ParseAck(subject []byte) (a Ack, ok bool) {
	if len(subject) < len(AckPrefix) || string(subject[:len(AckPrefix)]) != AckPrefix {
		return Ack{}, false
	}
	tokens := 2 + 1 + bytes.Count(subject[len(AckPrefix):], dot)
	if tokens != ackTokens1 && tokens < ackTokens2 {
		return Ack{}, false
	}
	rest := subject[len(AckPrefix):]
	if tokens >= ackTokens2 {
		_, rest = cutToken(rest)
		_, rest = cutToken(rest)
	}
	a.Stream, rest = cutToken(rest)
	a.Consumer, rest = cutToken(rest)
	var numbers [5]uint64
	for i := range numbers {
		if numbers[i], rest, ok = cutUint(rest); !ok {
			return Ack{}, false
		}
	}
	if numbers[3] > math.MaxInt64 {
		return Ack{}, false
	}
	a.Deliveries, a.StreamSeq, a.ConsumerSeq = numbers[0], numbers[1], numbers[2]
	a.Time, a.Pending = int64(numbers[3]), numbers[4]
	return a, true
}

// IsShort reports whether subject has the first form. a is the result of ParseAck for that subject.
func (a *Ack) IsShort(subject []byte) bool {
	first, rest := cutToken(subject[len(AckPrefix):])
	second, _ := cutToken(rest)
	return bytes.Equal(first, a.Stream) && bytes.Equal(second, a.Consumer)
}

var dot = []byte(".")

// safeDigits is the number of decimal digits that cannot overflow a uint64.
const safeDigits = 19

// cutUint is cutToken and parseUint in one pass. In a cluster, the stream's shard pays for it with each acknowledgement.
func cutUint(s []byte) (n uint64, rest []byte, ok bool) {
	for i, c := range s[:min(len(s), safeDigits+1)] {
		if c-'0' > 9 {
			return n, s[i+1:], c == '.' && i > 0
		}
		n = n*10 + uint64(c-'0')
	}
	if len(s) <= safeDigits {
		return n, nil, len(s) > 0
	}
	token, rest := cutToken(s)
	n, ok = parseUint(token)
	return n, rest, ok
}

func cutToken(s []byte) (token, rest []byte) {
	if i := bytes.IndexByte(s, '.'); i >= 0 {
		return s[:i:i], s[i+1:]
	}
	return s, nil
}

// Hash returns the 8 characters that stand for a name in subjects: of an account in the
// second form of acks, of a server as a peer.
func Hash(name string) string { return sublist.Hash(name) }
