package stream

import (
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/serverheaders"
	"peregrine/jetstream/store"
	"peregrine/sublist"
)

// Effects holds the messages and events that result from operations of a stream, in
// order. It is reused after Reset.
type Effects struct {
	// Publishes are messages to publish in the account: republished messages, and acks
	// to the publishers of batches. Their memory is valid until Reset.
	Publishes []Outgoing
	// Abandoned are atomic batches that ended without a commit.
	Abandoned []Abandoned
	// Suppressed is the last subject to which a message was not republished, because
	// messages on this subject would be requests or acknowledgements. Empty: none.
	Suppressed []byte
	// NumSuppressed is the number of these messages.
	NumSuppressed int
	// Refused has the errors of the stream's own messages, from schedules and markers, that it has not stored.
	Refused []*api.Error

	memory       []byte
	batchBuffers []*batchBuffer // memory for the next batches
	decided      decided
}

// A batch of small messages takes a few hundred KiB, which would immediately become garbage without reuse.
const (
	buffersMost     = 4
	bufferBytesMost = 1 << 20 // bytes of each
)

// batchBuffer returns memory for a batch.
func (e *Effects) batchBuffer() *batchBuffer {
	n := len(e.batchBuffers)
	if n == 0 {
		return &batchBuffer{}
	}
	r := e.batchBuffers[n-1]
	e.batchBuffers = e.batchBuffers[:n-1]
	return r
}

// reuse takes the memory of a batch that has ended. Its content stays until the next call of
// batchBuffer.
func (e *Effects) reuse(r *batchBuffer) {
	if cap(r.bytes) <= bufferBytesMost && cap(r.messages) <= 2*opsMost && len(e.batchBuffers) < buffersMost {
		r.bytes = r.bytes[:0]
		r.messages = r.messages[:0]
		e.batchBuffers = append(e.batchBuffers, r)
	}
}

// Outgoing is a message to publish in the stream's account.
type Outgoing struct {
	Subject []byte
	Header  []byte // empty: none
	Payload []byte
}

// Abandoned is an atomic batch that ended without a commit.
type Abandoned struct {
	Batch  string
	Reason string // as in the advisory
}

// Reset removes all effects.
func (e *Effects) Reset() {
	clear(e.Publishes)
	clear(e.Abandoned)
	e.Publishes = e.Publishes[:0]
	e.Abandoned = e.Abandoned[:0]
	e.memory = e.memory[:0]
	e.Suppressed = nil
	e.NumSuppressed = 0
	e.Refused = nil
	if cap(e.memory) > 1<<20 {
		e.memory = nil
	}
}

// noteRefusal records the result of a message of the stream itself. err may be nil.
func (e *Effects) noteRefusal(err *api.Error) {
	if err != nil {
		e.Refused = append(e.Refused, err)
	}
}

// cut returns the bytes that were appended to the memory since from. If the memory was
// replaced by a larger one, earlier slices still refer to the old one.
func (e *Effects) cut(from int) []byte { return e.memory[from:len(e.memory):len(e.memory)] }

// repeat republishes a stored message. before is the sequence of the previous message
// with its subject, or 0. Clients without a consumer can see from it whether they have
// missed a message.
func (e *Effects) repeat(s *Stream, m *store.Message, before store.Seq) {
	if !s.republish.Matches(m.Subject) {
		return
	}
	from := len(e.memory)
	e.memory = s.republish.Apply(e.memory, m.Subject, s.options.Random)
	subject := e.cut(from)
	if !sublist.IsValidPublishSubject(subject) || api.IsReserved(string(subject)) {
		e.Suppressed = subject
		e.NumSuppressed++
		return
	}
	payload := m.Payload
	size := -1
	if s.config.Republish.HeadersOnly {
		payload = nil
		size = len(m.Payload)
	}
	from = len(e.memory)
	origin := api.Origin{Stream: s.config.Name, Subject: m.Subject, Seq: uint64(m.Seq), Time: m.Time}
	e.memory = api.AppendRepublished(e.memory, m.Header, &origin, uint64(before), size)
	if len(m.Header) > 0 {
		e.mark(m.Header)
	}
	header := e.cut(from)
	from = len(e.memory)
	e.memory = append(e.memory, payload...)
	e.Publishes = append(e.Publishes, Outgoing{subject, header, e.cut(from)})
}

// mark adds the mark of forwarded.go to the header block at the end of the memory, if the stored header has conditions.
func (e *Effects) mark(stored []byte) {
	var h api.Headers
	h.Parse(stored)
	if h.Set.Any(markedSet) {
		e.memory = append(e.memory[:len(e.memory)-len("\r\n")], serverheaders.Republished+": "...)
		e.memory = append(appendMark(e.memory, stored, &h), "\r\n\r\n"...)
	}
}
