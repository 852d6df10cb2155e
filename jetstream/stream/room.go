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

// roomForMessage checks the limits for the single message in d.op. A delete marker is exempt, because its message is gone already.
// On a full disk it uses the reserve, like that removal.
func (d *Decider) roomForMessage(single *Message) *api.Error {
	if single.marker {
		return nil
	}
	op := &d.op
	m := store.Message{Subject: op.Subject, Header: op.Header, Payload: op.Payload}
	size := d.messages.SizeOf(&m)
	refusal := d.room(size, 0)
	tight := refusal != nil
	mirroredMarker := d.config.Mirror != nil && d.header.Has(api.HeaderMarkerReason) // the origin has exceeded its limits for it
	if d.config.Discard == api.DiscardNew && !mirroredMarker {
		switch err := d.messages.Admit(&m, d.header.Has(api.HeaderRollup)); err {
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
	refusal, single.unavailable = d.roomAfter([]Op{*op}, appendReplaced(nil, op, 0), store.Amount{Msgs: 1, Bytes: size})
	if refusal != nil && d.deletesKey() {
		return d.room(size, math.MaxUint64)
	}
	return refusal
}

// keyMarkerMax bounds the header of a client's delete marker that is exempt from limits.
const keyMarkerMax = 256

// deletesKey reports whether d.op is the marker with which a client deletes a key that has a value. It may be larger than that value,
// or join it in the history. Each key can exceed the limits by one such marker.
func (d *Decider) deletesKey() bool {
	isMarker := func(header []byte) bool {
		operation := string(codec.HeaderGet(header, "KV-Operation"))
		return operation == "DEL" || operation == "PURGE"
	}
	op := &d.op
	if len(op.Payload) > 0 || len(op.Header) > keyMarkerMax || !isMarker(op.Header) {
		return false
	}
	var last store.Message
	return d.messages.Load(d.messages.NewestOf(op.Subject), &last) == nil && !isMarker(last.Header)
}

// roomInBatch checks the account and the server for a message of an atomic batch. If only their limits refuse it, commit decides,
// because any message of the batch may make room.
func (d *Decider) roomInBatch(b *buffered) *api.Error {
	op := &d.op
	size := b.bytes + d.messages.SizeOf(&store.Message{Subject: op.Subject, Header: op.Header, Payload: op.Payload})
	if d.room(size, 0) == nil {
		return nil
	}
	b.tight = true
	return d.room(size, math.MaxUint64)
}

// roomAfter checks the limits for a change that consists of ops and purges, and adds an amount. unavailable means that a failed read has
// caused the refusal.
func (d *Decider) roomAfter(ops, purges []Op, added store.Amount) (refusal *api.Error, unavailable bool) {
	var stored []store.Message
	for i := range ops {
		if op := &ops[i]; op.Kind == OpStore {
			stored = append(stored, store.Message{Subject: op.Subject, Header: op.Header, Payload: op.Payload})
		}
	}
	freed, err := d.messages.Freed(stored, appendFilters(nil, purges))
	if err != nil {
		return api.ErrStreamStoreFailed.WithError(err), true
	}
	if err := d.room(added.Bytes, freed.Bytes); err != nil {
		return err, false
	}
	if err := d.overflow(added, freed); err != nil {
		return api.ErrStreamStoreFailed.WithError(err), false
	}
	return nil, false
}

// overflow returns an error if the stream discards new messages, and a change would make it grow beyond a limit.
func (d *Decider) overflow(added, freed store.Amount) error {
	exceeds := func(limit int64, held, added, freed uint64) bool {
		return limit > 0 && added > freed && held+added-freed > uint64(limit)
	}
	c := d.config
	msgs, bytes := d.messages.Held()
	switch {
	case c.Discard != api.DiscardNew:
	case exceeds(c.MaxMsgs, msgs, added.Msgs, freed.Msgs):
		return store.ErrMaxMsgs
	case exceeds(c.MaxBytes, bytes, added.Bytes, freed.Bytes):
		return store.ErrMaxBytes
	}
	return nil
}

func (d *Decider) room(bytes, freed uint64) *api.Error {
	if d.options.Room == nil {
		return nil
	}
	return d.options.Room(bytes, freed)
}
