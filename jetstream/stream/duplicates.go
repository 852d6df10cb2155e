package stream

import (
	"bytes"

	"github.com/cespare/xxhash/v2"

	"peregrine/codec"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// checkID looks up the id of a message whose headers are parsed. A duplicate is answered before all other checks, because the first
// attempt may have changed their results. decided is false if the stream has no such message.
func (s *Stream) checkID(m *Message, now int64) (ack api.PubAck, decided bool) {
	op := &s.op
	op.ID = s.header.Value(op.Header, api.HeaderMsgID)
	s.gotCopies = s.gotCopies || m.copied
	seq, known := s.known(op.ID, now)
	switch {
	case known && !s.forOtherStream(op.Header):
		original := s.original(m, seq)
		return api.PubAck{Seq: uint64(original), Duplicate: original != 0}, original != 0
	case !known && s.ids.forgotten != 0 && !m.Sourced && !m.copied:
		err := s.checkForgotten(op.ID, now)
		return refuse(err), err != nil
	}
	return ack, false
}

// sharersMax bounds the search among the messages that share an id.
const sharersMax = 16

// original returns the newest message that m repeats, or 0. seq is the last message with its id.
func (s *Stream) original(m *Message, seq store.Seq) store.Seq {
	for n := 0; seq != 0 && n < sharersMax; n++ {
		if s.repeats(m, seq) {
			return seq
		}
		seq = s.ids.earlier[seq]
	}
	return 0
}

// known reports whether a message id is in the duplicate window. A mirror accepts every message of its origin.
func (s *Stream) known(id []byte, now int64) (store.Seq, bool) {
	if s.config.Mirror != nil {
		return 0, false
	}
	return s.ids.find(id, now)
}

// forOtherStream reports whether a parsed header names another stream.
func (s *Stream) forOtherStream(header []byte) bool {
	name := s.header.Value(header, api.HeaderExpectedStream)
	return name != nil && string(name) != s.config.Name
}

// checkForgotten refuses an unknown id while it may be one that HalveIDs has dropped.
func (s *Stream) checkForgotten(id []byte, now int64) *api.Error {
	if len(id) == 0 || s.ids.forgotten == 0 || now-s.ids.forgotten >= s.ids.window {
		return nil
	}
	err := *api.ErrInsufficientResources.Err()
	err.Description += ": the server has no memory for all message IDs of the stream; shorten its duplicate_window, or add memory"
	return &err
}

// repeats reports whether the message in s.op is the same as message seq, which has its id. For a publisher, the id decides, unless
// message seq is a copy. Other streams number their messages independently and have dropped retries already, so their copies must
// have the same content. If message seq is gone, only a consumer's redelivery counts as the same,
// and a copy that matches its digest.
func (s *Stream) repeats(m *Message, seq store.Seq) bool {
	var first store.Message
	if !m.Sourced && !m.copied {
		mayBeCopy := s.gotCopies || len(s.config.Sources) > 0
		return !mayBeCopy || s.messages.Load(seq, &first) != nil || !isCopy(first.Header) || s.sameContent(m, &first)
	}
	delivered := len(m.Reply) > 0
	if s.messages.Load(seq, &first) != nil {
		ack, ok := api.ParseAck(m.Reply)
		return (ok && ack.Deliveries > 1) || (m.Sourced && s.repeatsRemovedCopy(m, seq))
	}
	if !s.sameContent(m, &first) {
		return false
	}
	origin, position := originOf(m.Header, m.Sourced)
	firstOrigin, firstPosition := originOf(first.Header, m.Sourced)
	return delivered || !bytes.Equal(origin, firstOrigin) || bytes.Equal(position, firstPosition)
}

// copyDigest identifies a sourced message after its removal. Without it, the late copy from a redundant origin would replace the
// newer value that has removed the first copy from a bucket.
type copyDigest struct{ subject, payload, origin uint64 }

func digestOf(op *Op, origin []byte) copyDigest {
	return copyDigest{subject: xxhash.Sum64(op.Subject), payload: xxhash.Sum64(op.Payload), origin: xxhash.Sum64(origin)}
}

// rememberCopy keeps the digest of a sourced message for as long as its id.
func (s *Stream) rememberCopy(op *Op, seq store.Seq) {
	if len(s.config.Sources) < 2 || s.ids.window <= 0 {
		return
	}
	origin, _ := originOf(op.Header, true)
	if origin == nil {
		return
	}
	if s.ids.copies == nil {
		s.ids.copies = make(map[store.Seq]copyDigest)
	}
	s.ids.copies[seq] = digestOf(op, origin)
}

// repeatsRemovedCopy reports whether m, which is in s.op, has the content of the removed message seq, and another origin.
func (s *Stream) repeatsRemovedCopy(m *Message, seq store.Seq) bool {
	first, known := s.ids.copies[seq]
	if !known {
		return false
	}
	origin, _ := originOf(m.Header, true)
	late := digestOf(&s.op, origin)
	return late.subject == first.subject && late.payload == first.payload && late.origin != first.origin
}

// sameContent compares m, which is in s.op, with a stored message.
func (s *Stream) sameContent(m *Message, stored *store.Message) bool {
	if !bytes.Equal(stored.Subject, s.op.Subject) {
		return false
	}
	if s.config.AllowMsgCounter && !m.Sourced { // the stored payload is this stream's total
		key := api.HeaderIncr.String()
		return bytes.Equal(codec.HeaderGet(stored.Header, key), codec.HeaderGet(m.Header, key))
	}
	return bytes.Equal(stored.Payload, s.op.Payload)
}

// isCopy reports whether a stored header is that of a sourced or republished message.
func isCopy(header []byte) bool {
	sourced, _ := originOf(header, true)
	republished, _ := originOf(header, false)
	return sourced != nil || republished != nil
}

// originOf returns the stream from which a sourced or republished message comes, and its position there.
func originOf(header []byte, sourced bool) (stream, position []byte) {
	if !sourced {
		return lastValue(header, "\r\nNats-Stream: "), lastValue(header, "\r\nNats-Sequence: ")
	}
	position = lastValue(header, "\r\nNats-Stream-Source: ")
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
func (s *Stream) checkBatchIDs(b *batchBuffer, now int64) (ack api.PubAck, decided bool) {
	var last store.Seq
	consecutive := true
	for i, from := 0, 0; i < len(b.messages); i++ {
		var m Message
		m, from = b.next(i, from)
		s.read(m.Header)
		id := s.header.Value(m.Header, api.HeaderMsgID)
		seq, known := s.known(id, now)
		if s.forOtherStream(m.Header) {
			return refuse(api.ErrStreamNotMatch.Err()), true
		}
		if err := s.checkForgotten(id, now); err != nil && !known {
			return refuse(err), true
		}
		decided = decided || known
		consecutive = consecutive && known && (i == 0 || seq == last+1)
		last = seq
	}
	if consecutive && s.endsBatch(last, len(b.messages)) {
		return api.PubAck{Seq: uint64(last), Duplicate: true}, true
	}
	if decided {
		ack.Error = api.ErrAtomicPublishContainsDuplicateMessage.Err()
	}
	return ack, decided
}

// endsBatch reports whether a message is the last one of a batch with that size, or is gone.
func (s *Stream) endsBatch(seq store.Seq, size int) bool {
	var m store.Message
	if s.messages.Load(seq, &m) != nil {
		return true
	}
	s.read(m.Header)
	n, _ := s.header.Uint(m.Header, api.HeaderBatchSeq)
	return n == uint64(size) && s.header.Has(api.HeaderBatchCommit)
}
