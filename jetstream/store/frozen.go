package store

import (
	"slices"

	"peregrine/jetstream/store/internal/format"
	"peregrine/jetstream/store/seqset"
)

// frozenMemory is a stream in memory at one moment. It shares records and columns with the stream,
// which only appends to them, except for the flags of removed messages.
type frozenMemory struct {
	limits      Limits
	first, last Seq
	started     bool
	lastTime    int64
	nextBlock   uint32
	blocks      []block
	deleted     seqset.Set
	deadlines   frozenDeadlines
}

// Freeze is the checkpoint of a stream in memory. Its cost grows with the number of chunks, not of
// messages. thaw returns a new stream with the present messages and limits, and with the other
// options of o. Any goroutine may call thaw, also several times, but only while this stream does
// not change.
func (s *Messages) Freeze() (thaw func(o Options) *Messages) {
	f := &frozenMemory{limits: s.options.Limits, first: s.first, last: s.last, started: s.started, lastTime: s.lastTime,
		nextBlock: s.nextBlock, deleted: s.deleted.Clone(), deadlines: s.expiry.freeze()}
	for _, b := range s.blocks {
		if b.live > 0 {
			f.blocks = append(f.blocks, b.frozen())
		}
	}
	return f.thaw
}

// frozen returns a sealed copy of a block in memory that later changes of the block do not reach.
func (b *block) frozen() block {
	ix := b.ix
	c := block{id: b.id, first: b.first, slots: b.slots, end: b.end, minTime: b.minTime, maxTime: b.maxTime, ordered: b.ordered,
		chunks: make([]*chunk, len(b.chunks)),
		ix: &columns{Offset: slices.Clip(ix.Offset), Subject: slices.Clip(ix.Subject), Back: slices.Clip(ix.Back),
			Names: ix.Names.Since(0)},
		sealed: true}
	chunks := make([]chunk, len(b.chunks))
	for i, from := range b.chunks {
		chunks[i] = chunk{start: from.start, size: from.size, mem: slices.Clip(from.mem), done: true}
		c.chunks[i] = &chunks[i]
	}
	return c
}

func (f *frozenMemory) thaw(o Options) *Messages {
	o.Limits = f.limits
	s := newStream(o)
	s.first = f.first
	s.last = f.last
	s.expiry.ageFrom = f.first
	s.started = f.started
	s.lastTime = f.lastTime
	s.nextBlock = f.nextBlock
	s.deleted = f.deleted.Clone()
	s.expiry.wheel = *f.deadlines.merged()
	for i := range f.blocks {
		b := new(f.blocks[i].frozen())
		ix := b.ix
		ix.Subject = slices.Clone(ix.Subject)
		for slot, word := range ix.Subject {
			if from, to := b.record(slot); from < to { // the message may have been removed after Freeze
				ix.Subject[slot] = word &^ (format.SlotAbsent | format.SlotErased)
			}
		}
		_ = s.adopt(b, ix, b.end) // the columns are those of the block
		s.countSubjects(b)
		s.blocks = append(s.blocks, b)
	}
	return s
}
