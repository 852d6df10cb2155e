package stream

import (
	"bytes"
	"encoding/binary"
	"maps"
	"slices"
	"strings"

	"peregrine/jetstream/internal/base/nanos"
)

// valueKeeper is an IDKeeper that also keeps named values on all replicas. A stream keeps the progress of its fast batches
// there, so that their publishers can continue with the next leader.
type valueKeeper interface {
	SetValue(name string, value []byte)
	Values(visit func(name string, value []byte))
}

// The name of a batch's value is fastValuePrefix and the batch's id.
//
// Shape, little-endian: told u64 | last u64 | seq u64 | most u16 | flow u16 | gapOK u8 | reply.
const (
	fastValuePrefix = "fast."
	fastValueBytes  = 29
)

// noteFast records that a batch has changed or ended.
func (bs *Batches) noteFast(b *fastBatch) {
	if bs.options.IDs != nil && !b.unsaved {
		b.unsaved = true
		bs.unsaved = append(bs.unsaved, b)
	}
}

// Save passes the progress of the fast batches to Options.IDs, if that keeps values. The caller
// makes sure that the progress is replicated together with the messages since the last call.
func (bs *Batches) Save() {
	if len(bs.unsaved) == 0 {
		return
	}
	keeper, keeps := bs.options.IDs.(valueKeeper)
	for _, b := range bs.unsaved {
		switch b.unsaved = false; {
		case !keeps:
		case bs.fast[b.id] == b:
			keeper.SetValue(fastValuePrefix+b.id, b.encode())
		case bs.fast[b.id] == nil: // else a new batch has the same id
			keeper.SetValue(fastValuePrefix+b.id, nil)
		}
	}
	bs.unsaved = nil
}

func (b *fastBatch) encode() []byte {
	le := binary.LittleEndian
	v := make([]byte, 0, fastValueBytes+len(b.reply))
	v = le.AppendUint64(le.AppendUint64(le.AppendUint64(v, b.told), b.last), b.seq)
	v = le.AppendUint16(le.AppendUint16(v, b.most), b.flow)
	if b.gapOK {
		return append(append(v, 1), b.reply...)
	}
	return append(append(v, 0), b.reply...)
}

// recall opens the fast batches of the last leader again, as far as the server has slots for them.
func (bs *Batches) recall(now int64) {
	keeper, keeps := bs.options.IDs.(valueKeeper)
	if !keeps {
		return
	}
	le := binary.LittleEndian
	keeper.Values(func(name string, v []byte) {
		id, ok := strings.CutPrefix(name, fastValuePrefix)
		if !ok {
			return
		}
		if len(v) < fastValueBytes || !bs.options.Batches.FastSlots.take(1) {
			bs.noteFast(&fastBatch{id: id})
			return
		}
		b := &fastBatch{
			id: id, told: le.Uint64(v), last: le.Uint64(v[8:]), seq: le.Uint64(v[16:]),
			most: max(le.Uint16(v[24:]), 1), flow: max(le.Uint16(v[26:]), 1), gapOK: v[28] != 0,
			deadline: nanos.Add(now, bs.options.Batches.Timeout), reply: bytes.Clone(v[fastValueBytes:]),
		}
		if bs.fast == nil {
			bs.fast = make(map[string]*fastBatch)
		}
		bs.fast[id] = b
		bs.expect(b.deadline)
	})
}

// Resume sends a flow acknowledgement for each fast batch of the last leader that has not resumed yet. The
// acknowledgement names the batch's last stored message.
func (bs *Batches) Resume(out *Effects) {
	for _, id := range slices.Sorted(maps.Keys(bs.fast)) {
		if b := bs.fast[id]; len(b.reply) > 0 && !b.active {
			b.told = b.last
			bs.noteFast(b)
			out.flow(b.reply, b.told, b.flow)
		}
	}
}
