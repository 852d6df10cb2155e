package producer

import (
	"slices"
	"time"

	"peregrine/codec"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/transport/wire"
)

// stagedBatch has copies of the settled messages of an open atomic batch, for the next leader. They hold no credit, so a
// batch may exceed it. If budget.Credit.Staged has no room, a leader change fails the batch at its commit.
type stagedBatch struct {
	id     string
	parts  [][]byte // encoded messages; each part is the body of one record
	bytes  int64
	usedAt time.Duration
}

// noteStaging is called after the result of a message that may belong to an atomic batch.
func (p *producer) noteStaging(m *wire.Message, staged bool) {
	id := codec.HeaderGet(m.Header, api.HeaderBatchID.String())
	same := func(b *stagedBatch) bool { return b.id == string(id) }
	first := string(codec.HeaderGet(m.Header, api.HeaderBatchSeq.String())) == "1"
	size := int64(m.Size())
	keeps := staged && p.set.staged.Load()+size <= p.set.Credit().Staged
	if first || !keeps {
		p.dropStaging(same)
	}
	if first && keeps {
		p.staging = append(p.staging, &stagedBatch{id: string(id), parts: [][]byte{nil}})
	}
	i := slices.IndexFunc(p.staging, same)
	if i < 0 {
		return
	}
	b := p.staging[i]
	if len(b.parts[len(b.parts)-1]) >= batchBytes {
		b.parts = append(b.parts, nil)
	}
	last := &b.parts[len(b.parts)-1]
	*last = m.Append(*last)
	b.bytes += size
	b.usedAt = p.movedAt
	p.set.staged.Add(size)
}

// beginRestage lists the parts of the open atomic batches for a new leader.
func (p *producer) beginRestage() {
	p.parts = nil
	for _, b := range p.staging {
		b.usedAt = p.movedAt
		p.parts = append(p.parts, b.parts...)
	}
}

// restage sends the parts that the leader lacks. The Welcome of a new attempt confirms them.
func (p *producer) restage(first uint64, now time.Duration) {
	p.rewind()
	r := p.record(wire.Restage)
	for r.Number = first; r.Number < uint64(len(p.parts)); r.Number++ {
		r.Body = p.parts[r.Number]
		p.set.Exchange.Send(p.leader, r)
	}
	p.ask(now)
}

// expireStaging forgets the batches that a working leader has abandoned by now.
func (p *producer) expireStaging(now time.Duration) {
	if len(p.queue) > 0 { // it may have their next messages
		now = p.queue[0].at
	}
	p.dropStaging(func(b *stagedBatch) bool { return now-b.usedAt > p.set.BatchTimeout })
}

func (p *producer) dropStaging(which func(*stagedBatch) bool) {
	p.staging = slices.DeleteFunc(p.staging, func(b *stagedBatch) bool {
		if !which(b) {
			return false
		}
		p.set.staged.Add(-b.bytes)
		return true
	})
	if len(p.staging) == 0 {
		p.parts = nil
	}
}
