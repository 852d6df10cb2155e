package stream

import (
	"bytes"

	"github.com/cespare/xxhash/v2"

	"peregrine/codec"
	"peregrine/internal/formats/idlist"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// A publisher's message repeats any message that a publisher has stored with its id. Other streams number their messages
// independently, so a copy from one of them repeats, and is repeated by, only a message with the same id and the same content. The id
// of a copy therefore has hashes of its content and its origin, see idlist.Copy. It is saved and replicated like any other id.

// checkID looks up the id of a message whose headers are parsed. A duplicate is acknowledged before all other checks, because the first
// attempt may have changed their results. decided is false if the stream has no such message.
func (d *Decider) checkID(m *Message, now int64) (ack api.PubAck, decided bool) {
	op := &d.op
	op.ID = d.header.Value(op.Header, api.HeaderMsgID)
	original := d.original(m, now)
	switch {
	case original != 0 && !d.forOtherStream(op.Header):
		return api.PubAck{Seq: uint64(original), Duplicate: true}, true
	case original == 0 && d.ids.forgotten != 0 && !m.Sourced && !m.copied:
		err := d.ids.checkForgotten(op.ID, now)
		return refuse(err), err != nil
	}
	return ack, false
}

// isCopy reports whether the stream remembers the message in d.op by the id in d.buffer.copyID.
func (d *Decider) isCopy(m *Message) bool {
	return (m.copied || (m.Sourced && d.header.Has(api.HeaderStreamSource))) && len(d.op.ID) > 0 && d.ids.window > 0
}

// original returns the message that m repeats, or 0. m is in d.op.
func (d *Decider) original(m *Message, now int64) store.Seq {
	op := &d.op
	copied := d.isCopy(m)
	summed := m.Sourced && d.config.AllowMsgCounter // its total counts only for its own origin
	if seq, known := d.ids.known(op.ID, now); known && !summed && d.repeats(m, seq, copied) {
		return seq
	}
	if !copied && !d.ids.hasCopies {
		return 0
	}
	d.buffer.copyID = idlist.AppendCopy(d.buffer.copyID[:0], op.ID, d.describeCopy(op.Subject, m))
	first, id := d.ids.lookUp(d.buffer.copyID, now)
	if first == 0 || summed || (copied && idlist.Successive(id, d.buffer.copyID)) {
		return 0
	}
	return first
}

// repeats reports whether m, which is in d.op, repeats message seq, whose id is the plain Nats-Msg-Id of m. That message is a
// publisher's, or version 0.4 has sourced it.
func (d *Decider) repeats(m *Message, seq store.Seq, copied bool) bool {
	var first store.Message
	if (!copied && len(d.config.Sources) == 0) || d.messages.Load(seq, &first) != nil {
		return !copied
	}
	firstOrigin, firstPosition := originOf(first.Header, true)
	if firstOrigin == nil && !copied {
		return true
	}
	origin, position := originOf(m.Header, true)
	return d.sameContent(m, &first) && (!bytes.Equal(origin, firstOrigin) || bytes.Equal(position, firstPosition))
}

// describeCopy returns the hashes of a message that is stored on a subject.
func (d *Decider) describeCopy(subject []byte, m *Message) idlist.Copy {
	content := m.Payload
	if d.config.AllowMsgCounter && !m.Sourced { // the stored payload is this stream's total
		content = codec.HeaderGet(m.Header, api.HeaderIncr.String())
	}
	c := idlist.Copy{Content: 31*xxhash.Sum64(subject) + xxhash.Sum64(content), Sourced: m.Sourced}
	if ack, delivered := api.ParseAck(m.Reply); delivered && !m.Sourced {
		c.Origin = uint32(xxhash.Sum64(ack.Stream))
		c.Position = uint32(ack.StreamSeq)
		return c
	}
	origin, position := originOf(m.Header, m.Sourced)
	c.Origin = uint32(xxhash.Sum64(origin))
	c.Position = uint32(xxhash.Sum64(position))
	return c
}

// LearnsPayload reports whether Learn may need the payload of a message with this header.
func LearnsPayload(header []byte) bool {
	return bytes.Contains(header, []byte(sourceLine)) && codec.HeaderGet(header, api.HeaderMsgID.String()) != nil
}

// learntID returns the id of a stored message, whose header h has parsed, or nil. It is valid until the next call.
func (d *Decider) learntID(m *store.Message, h *api.Headers) []byte {
	id := h.Value(m.Header, api.HeaderMsgID)
	if len(id) == 0 || !h.Has(api.HeaderStreamSource) || d.config.Mirror != nil {
		return id
	}
	c := d.describeCopy(m.Subject, &Message{Header: m.Header, Payload: m.Payload, Sourced: true})
	d.buffer.copyID = idlist.AppendCopy(d.buffer.copyID[:0], id, c)
	return d.buffer.copyID
}

// forOtherStream reports whether a parsed header names another stream.
func (d *Decider) forOtherStream(header []byte) bool {
	name := d.header.Value(header, api.HeaderExpectedStream)
	return name != nil && string(name) != d.config.Name
}

// sameContent compares m, which is in d.op, with a stored message.
func (d *Decider) sameContent(m *Message, stored *store.Message) bool {
	if !bytes.Equal(stored.Subject, d.op.Subject) {
		return false
	}
	if d.config.AllowMsgCounter && !m.Sourced { // the stored payload is this stream's total
		key := api.HeaderIncr.String()
		return bytes.Equal(codec.HeaderGet(stored.Header, key), codec.HeaderGet(m.Header, key))
	}
	return bytes.Equal(stored.Payload, d.op.Payload)
}

const sourceLine = "\r\nNats-Stream-Source: "

// originOf returns the stream from which a sourced or republished message comes, and its position there.
func originOf(header []byte, sourced bool) (stream, position []byte) {
	if !sourced {
		return lastValue(header, "\r\nNats-Stream: "), lastValue(header, "\r\nNats-Sequence: ")
	}
	position = lastValue(header, sourceLine)
	stream, _, _ = bytes.Cut(position, []byte(" "))
	stream, _, _ = bytes.Cut(stream, []byte(":C=")) // the name of a consumer
	return stream, position
}

// lastValue returns the rest of the last line that has a beginning, or nil.
func lastValue(header []byte, beginning string) []byte {
	_, value, found := bytes.CutLast(header, []byte(beginning))
	if !found {
		return nil
	}
	value, _, _ = bytes.Cut(value, []byte("\r"))
	return value
}

// checkBatchIDs looks up the ids of an atomic batch before all other checks. The batch is a retry if its ids are those of a whole
// earlier batch. decided is false if the stream knows none of them.
func (d *Decider) checkBatchIDs(b *batchBuffer, now int64) (ack api.PubAck, decided bool) {
	var last store.Seq
	consecutive := true
	for i, from := 0, 0; i < len(b.messages); i++ {
		var m Message
		m, from = b.next(i, from)
		d.read(m.Header)
		id := d.header.Value(m.Header, api.HeaderMsgID)
		seq, known := d.ids.known(id, now)
		if d.forOtherStream(m.Header) {
			return refuse(api.ErrStreamNotMatch.Err()), true
		}
		if err := d.ids.checkForgotten(id, now); err != nil && !known {
			return refuse(err), true
		}
		decided = decided || known
		consecutive = consecutive && known && (i == 0 || seq == last+1)
		last = seq
	}
	if consecutive && d.endsBatch(last, len(b.messages)) {
		return api.PubAck{Seq: uint64(last), Duplicate: true}, true
	}
	if decided {
		ack.Error = api.ErrAtomicPublishContainsDuplicateMessage.Err()
	}
	return ack, decided
}

// endsBatch reports whether a message is the last one of a batch with that size, or is gone.
func (d *Decider) endsBatch(seq store.Seq, size int) bool {
	var m store.Message
	if d.messages.Load(seq, &m) != nil {
		return true
	}
	d.read(m.Header)
	n, _ := d.header.Uint(m.Header, api.HeaderBatchSeq)
	return n == uint64(size) && d.header.Has(api.HeaderBatchCommit)
}
