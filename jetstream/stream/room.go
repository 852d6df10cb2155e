package stream

import (
	"cmp"
	"math"

	"peregrine/codec"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// Limits apply to the stream as it is after a change. Finding the messages that a change removes takes a search, so the first check
// assumes that it removes none.

// roomForMessage checks the limits for the single message in s.op. A delete marker is exempt, because its message is gone already.
// On a full disk it uses the reserve, like that removal.
func (s *Stream) roomForMessage() *api.Error {
	if s.marking {
		return nil
	}
	op := &s.op
	m := store.Message{Subject: op.Subject, Header: op.Header, Payload: op.Payload}
	size := s.messages.SizeOf(&m)
	refusal := s.room(size, 0)
	tight := refusal != nil
	mirroredMarker := s.config.Mirror != nil && s.header.Has(api.HeaderMarkerReason) // the origin has exceeded its limits for it
	if s.config.Discard == api.DiscardNew && !mirroredMarker {
		switch err := s.messages.Admit(&m, s.header.Has(api.HeaderRollup)); err {
		case nil:
		case store.ErrMaxMsgs, store.ErrMaxBytes:
			tight = true
		default:
			return cmp.Or(refusal, api.ErrStreamStoreFailed.WithError(err))
		}
	}
	if !tight {
		return nil
	}
	refusal = s.roomAfter([]Op{*op}, appendReplaced(nil, op, 0), store.Amount{Msgs: 1, Bytes: size})
	if refusal != nil && s.deletesKey() {
		return s.room(size, math.MaxUint64)
	}
	return refusal
}

// keyMarkerMax bounds the header of a client's delete marker that is exempt from limits.
const keyMarkerMax = 256

// deletesKey reports whether s.op is the marker with which a client deletes a key that has a value. It may be larger than that value,
// or join it in the history. Each key can exceed the limits by one such marker.
func (s *Stream) deletesKey() bool {
	isMarker := func(header []byte) bool {
		operation := string(codec.HeaderGet(header, "KV-Operation"))
		return operation == "DEL" || operation == "PURGE"
	}
	op := &s.op
	if len(op.Payload) > 0 || len(op.Header) > keyMarkerMax || !isMarker(op.Header) {
		return false
	}
	var last store.Message
	return s.messages.Load(s.messages.NewestOf(op.Subject), &last) == nil && !isMarker(last.Header)
}

// roomInBatch checks the account and the server for a message of an atomic batch. If only their limits refuse it, commit decides,
// because any message of the batch may make room.
func (s *Stream) roomInBatch(b *buffered) *api.Error {
	op := &s.op
	size := b.bytes + s.messages.SizeOf(&store.Message{Subject: op.Subject, Header: op.Header, Payload: op.Payload})
	if s.room(size, 0) == nil {
		return nil
	}
	b.tight = true
	return s.room(size, math.MaxUint64)
}

// roomAfter checks the limits for a change that consists of ops and purges, and adds an amount.
func (s *Stream) roomAfter(ops, purges []Op, added store.Amount) *api.Error {
	var stored []store.Message
	for i := range ops {
		if op := &ops[i]; op.Kind == OpStore {
			stored = append(stored, store.Message{Subject: op.Subject, Header: op.Header, Payload: op.Payload})
		}
	}
	freed, err := s.messages.Freed(stored, appendFilters(nil, purges))
	if err != nil {
		s.unavailable = true
		return api.ErrStreamStoreFailed.WithError(err)
	}
	if err := s.room(added.Bytes, freed.Bytes); err != nil {
		return err
	}
	if err := s.overflow(added, freed); err != nil {
		return api.ErrStreamStoreFailed.WithError(err)
	}
	return nil
}

// overflow returns an error if the stream discards new messages, and a change would make it grow beyond a limit.
func (s *Stream) overflow(added, freed store.Amount) error {
	exceeds := func(limit int64, held, added, freed uint64) bool {
		return limit > 0 && added > freed && held+added-freed > uint64(limit)
	}
	c := s.config
	msgs, bytes := s.messages.Held()
	switch {
	case c.Discard != api.DiscardNew:
	case exceeds(c.MaxMsgs, msgs, added.Msgs, freed.Msgs):
		return store.ErrMaxMsgs
	case exceeds(c.MaxBytes, bytes, added.Bytes, freed.Bytes):
		return store.ErrMaxBytes
	}
	return nil
}

func (s *Stream) room(bytes, freed uint64) *api.Error {
	if s.options.Room == nil {
		return nil
	}
	return s.options.Room(bytes, freed)
}
