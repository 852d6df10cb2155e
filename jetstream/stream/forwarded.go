package stream

import (
	"bytes"
	"strconv"

	"github.com/cespare/xxhash/v2"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/serverheaders"
)

// A forwarded message is one that another stream has republished or delivered. It still has the control headers that its publisher set for
// that stream. This stream would refuse most of them, and nobody would get the error. So it stores the message without these headers.
//
// The message may come from any server, so only its form identifies it. A client that publishes a received message again can produce
// the same headers, which Message.FromClient rules out. Behind a link, the form does not tell whose conditions a message has. So the
// republishing stream adds a mark with a hash of them. Conditions without their mark are the publisher's, and apply. A forged mark gains
// nothing: the headers are removed, never trusted.

// forOrigin are the headers that make sense only in the stream that has first stored a message.
var forOrigin = api.SetOf(api.HeaderExpectedStream, api.HeaderExpectedLastSeq, api.HeaderExpectedLastSubjectSeq,
	api.HeaderExpectedLastSubjectSeqSubject, api.HeaderExpectedLastMsgID, api.HeaderStreamSource, api.HeaderCounterSources,
	api.HeaderScheduleTTL, api.HeaderScheduleRollup, api.HeaderScheduleTarget, api.HeaderScheduleSource) | scheduleHeaders | batchHeaders

// marked are the headers that decide whether or when a client's message is stored.
var marked = [...]api.Header{api.HeaderExpectedStream, api.HeaderExpectedLastSeq, api.HeaderExpectedLastSubjectSeq,
	api.HeaderExpectedLastSubjectSeqSubject, api.HeaderExpectedLastMsgID, api.HeaderBatchID, api.HeaderBatchSeq, api.HeaderBatchCommit,
	api.HeaderSchedule}

var markedSet = api.SetOf(marked[:]...)

// appendMark appends the mark for a header block, which h has parsed.
func appendMark(dst, header []byte, h *api.Headers) []byte {
	var sum uint64
	for _, key := range marked {
		sum = sum*31 + xxhash.Sum64(h.Value(header, key))
	}
	return strconv.AppendUint(dst, sum, 36)
}

// vouched reports whether the conditions of a forwarded message, whose headers are parsed, were meant for another stream.
func (d *Decider) vouched(m *Message) bool {
	if len(m.Reply) > 0 || !d.header.Set.Any(markedSet) {
		return true
	}
	var room [16]byte
	return bytes.Equal(lastValue(m.Header, "\r\n"+serverheaders.Republished+": "), appendMark(room[:0], m.Header, &d.header))
}

// returnsMax bounds the republishes of a message by streams that have republished it before. A cycle that branches multiplies its
// messages in each round, so the number is small.
const returnsMax = 4

// deadLettersMax bounds the number of times that a stream takes a message back from its own dead letters.
const deadLettersMax = 16

// Each republish adds these lines, in this order.
var timeStampLine, lastSequenceLine = []byte("\r\nNats-Time-Stamp: "), []byte("\r\nNats-Last-Sequence: ")

// forwarded reports whether m has the form of a forwarded message.
func (m *Message) forwarded() bool {
	if len(m.Reply) > 0 {
		return bytes.HasPrefix(m.Reply, []byte(api.AckPrefix))
	}
	if m.FromClient || !bytes.Contains(m.Header, lastSequenceLine[len("\r\nNats-"):]) { // much faster than LastIndex
		return false
	}
	at := max(bytes.LastIndex(m.Header, lastSequenceLine), 0)
	if !endsWithTimeStamp(m.Header[:at]) {
		return false
	}
	var later api.Headers // a client that publishes a received message again may have added instructions
	later.Parse(m.Header[at:])
	return !later.Set.Any(^api.SetOf(api.HeaderRequestInfo))
}

// withoutInstructions returns a forwarded message, whose headers are parsed, as this stream takes it. It parses the new headers.
func (d *Decider) withoutInstructions(m Message) Message {
	m.copied = true
	drop := forOrigin
	if !d.config.AllowMsgTTL {
		drop |= api.SetOf(api.HeaderTTL)
	}
	if !d.rollsUp() {
		drop |= api.SetOf(api.HeaderRollup)
	}
	if d.config.AllowMsgCounter {
		m.Payload = nil // the total of the other stream; this one adds the increment to its own
	} else {
		drop |= api.SetOf(api.HeaderIncr)
	}
	if d.header.Set.Any(drop) {
		d.buffer.forwarded = d.storedHeader(d.buffer.forwarded, &m, drop)
		m.Header = d.buffer.forwarded
		d.read(m.Header)
	}
	return m
}

// checkCycle refuses a forwarded message or a copy that is in a cycle. The stream that republishes it may be any other in that cycle.
func checkCycle(m *Message, stream string) *api.Error {
	if bytes.Count(m.Header, lastSequenceLine) > returnsMax && returns(m.Header) > returnsMax {
		return api.ErrStreamStoreFailed.With("the message was republished too often, probably in a cycle of streams")
	}
	deadLetters := bytes.Count(m.Header, []byte(serverheaders.DeadLetterReason+": ")) // earlier ones have a prefix
	if deadLetters > deadLettersMax && bytes.Contains(m.Header, []byte("Nats-Stream: "+stream+"\r\n")) {
		return api.ErrStreamStoreFailed.With("the message was dead-lettered too often, probably in a cycle of streams")
	}
	return nil
}

// returns counts the republishes by a stream whose name is in an earlier one. It finds them by their pairs of lines. Client libraries
// group the lines by key, so the count restarts when a client publishes a received message again.
func returns(header []byte) (n int) {
	seen := map[string]bool{}
	for {
		before, after, found := bytes.Cut(header, lastSequenceLine)
		if !found {
			return n
		}
		if endsWithTimeStamp(before) {
			name := string(lastValue(before, "\r\nNats-Stream: "))
			if seen[name] {
				n++
			}
			seen[name] = true
		}
		header = after
	}
}

// endsWithTimeStamp reports whether the last line of a partial header is a timeStampLine.
func endsWithTimeStamp(lines []byte) bool {
	last := bytes.LastIndexByte(lines, '\r')
	return last >= 0 && bytes.HasPrefix(lines[last:], timeStampLine)
}
