package producer

import (
	"slices"
	"time"

	"peregrine/codec"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/transport/wire"
)

// bufferedBatch has copies of the settled messages of an open atomic batch, for the next leader. They hold no credit, so a
// batch may exceed it. If budget.Credit.Buffered has no room, a leader change fails the batch at its commit.
type bufferedBatch struct {
	id     string
	parts  [][]byte // encoded messages; each part is the body of one record
	bytes  int64
	usedAt time.Duration
}

// noteOpenBatches is called after the result of a message that may belong to an atomic batch.
func (p *producer) noteOpenBatches(m *wire.Message, buffered bool) {
	id := codec.HeaderGet(m.Header, api.HeaderBatchID.String())
	same := func(b *bufferedBatch) bool { return b.id == string(id) }
	first := string(codec.HeaderGet(m.Header, api.HeaderBatchSeq.String())) == "1"
	size := int64(m.Size())
	keeps := buffered && p.set.buffered.Load()+size <= p.set.Credit().Buffered
	if first || !keeps {
		p.dropOpenBatches(same)
	}
	if first && keeps {
		p.openBatches = append(p.openBatches, &bufferedBatch{id: string(id), parts: [][]byte{nil}})
	}
	i := slices.IndexFunc(p.openBatches, same)
	if i < 0 {
		return
	}
	b := p.openBatches[i]
	if len(b.parts[len(b.parts)-1]) >= batchBytes {
		b.parts = append(b.parts, nil)
	}
	last := &b.parts[len(b.parts)-1]
	*last = m.Append(*last)
	b.bytes += size
	b.usedAt = p.movedAt
	p.set.buffered.Add(size)
}

// beginRebuffer lists the parts of the open atomic batches for a new leader.
func (p *producer) beginRebuffer() {
	p.parts = nil
	for _, b := range p.openBatches {
		b.usedAt = p.movedAt
		p.parts = append(p.parts, b.parts...)
	}
}

// rebuffer sends the parts that the leader lacks. The Welcome of a new attempt confirms them.
func (p *producer) rebuffer(first uint64, now time.Duration) {
	p.rewind()
	r := p.record(wire.Rebuffer)
	for r.Number = first; r.Number < uint64(len(p.parts)); r.Number++ {
		r.Body = p.parts[r.Number]
		p.set.Exchange.Send(p.leader, r)
	}
	p.ask(now)
}

// expireOpenBatches forgets the batches that a working leader has abandoned by now.
func (p *producer) expireOpenBatches(now time.Duration) {
	if len(p.queue) > 0 { // it may have their next messages
		now = p.queue[0].at
	}
	p.dropOpenBatches(func(b *bufferedBatch) bool { return now-b.usedAt > p.set.BatchTimeout })
}

func (p *producer) dropOpenBatches(which func(*bufferedBatch) bool) {
	p.openBatches = slices.DeleteFunc(p.openBatches, func(b *bufferedBatch) bool {
		if !which(b) {
			return false
		}
		p.set.buffered.Add(-b.bytes)
		return true
	})
	if len(p.openBatches) == 0 {
		p.parts = nil
	}
}
