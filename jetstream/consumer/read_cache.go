package consumer

import (
	"cmp"
	"iter"
	"slices"

	"peregrine/jetstream/store"
)

// readCache has the messages that a consumer has read from disk out of order: to repeat them, or because it has keys. Unlike a
// lookahead, it gives them out in any order. A nil cache is empty.
type readCache struct {
	reads   []cachedRead // oldest first
	asked   []store.Seq  // of the read under way
	ignored bool         // the result of that read is not wanted
	views   []store.View // scratch
	bytes   int          // of all reads
	again   int          // the number of messages to repeat that the last read has considered
}

type cachedRead struct {
	seqs  []store.Seq     // ascending
	msgs  []store.Message // like seqs; one without a sequence could not be read
	left  int             // messages that were not delivered
	bytes int
}

// A read cache keeps at most cachedReadsMax reads, and the size of cachedFullReads full ones.
const cachedReadsMax, cachedFullReads = 16, 3

func (s *readCache) reading() bool { return s != nil && s.asked != nil }

// clear removes all messages, also those that are being read.
func (s *readCache) clear() *readCache {
	if !s.reading() {
		return nil
	}
	return &readCache{asked: s.asked, ignored: true}
}

// find returns a message and the index of its read, or nil.
func (s *readCache) find(seq store.Seq) (*store.Message, int) {
	if s == nil {
		return nil, 0
	}
	for i := len(s.reads) - 1; i >= 0; i-- {
		r := &s.reads[i]
		if seq < r.seqs[0] || seq > r.seqs[len(r.seqs)-1] {
			continue
		}
		at := int(min(seq-r.seqs[0], store.Seq(len(r.seqs)-1)))
		if r.seqs[at] != seq { // there are gaps
			at, _ = slices.BinarySearch(r.seqs, seq)
		}
		if r.msgs[at].Seq == seq {
			return &r.msgs[at], i
		}
	}
	return nil, 0
}

// delivered frees a read after the delivery of its last message.
func (s *readCache) delivered(seq store.Seq) {
	if m, i := s.find(seq); m != nil {
		if s.reads[i].left--; s.reads[i].left == 0 {
			s.remove(i)
		}
	}
}

func (s *readCache) remove(i int) {
	s.bytes -= s.reads[i].bytes
	s.reads = slices.Delete(s.reads, i, i+1)
}

// fetched adds the messages of the read under way.
func (s *readCache) fetched(msgs []store.Message, readBytes int) {
	r := cachedRead{seqs: s.asked, left: len(s.asked), bytes: len(s.asked) * aheadEntry}
	s.asked = nil
	if s.ignored {
		s.ignored = false
		return
	}
	r.msgs = make([]store.Message, len(r.seqs))
	copy(r.msgs, msgs)
	for i := range msgs {
		r.bytes += len(msgs[i].Subject) + len(msgs[i].Header) + len(msgs[i].Payload)
	}
	for len(s.reads) == cachedReadsMax || (len(s.reads) > 1 && s.bytes+r.bytes > cachedFullReads*readBytes) {
		s.remove(0)
	}
	s.reads = append(s.reads, r)
	s.bytes += r.bytes
}

// load reads one message into c.buffer.message. The outcome is nothing if it was removed. A read from disk includes the first
// messages of soon, which may be nil.
func (c *Consumer) load(seq store.Seq, soon iter.Seq[store.Seq]) outcome {
	if c.deadLetters != nil && c.deadLetters.Returned(seq, &c.buffer.message) {
		return found
	}
	if m, _ := c.prefetch.listed.find(seq); m != nil && c.msgs.Has(seq) {
		c.buffer.message = *m
		return found
	}
	switch v, err := c.msgs.View(seq); {
	case c.unavailable(err):
		return reading
	case err != nil:
		return nothing
	case v.Hot() && v.Load(&c.buffer.message) == nil:
		return found
	case v.Hot():
		return nothing
	case !c.prefetch.reading():
		if c.keys != nil && seq >= c.keys.frontier() { // the read cache has lost the messages that were read ahead, or never had them
			c.keys.readTo = 0
		}
		c.prefetch.readListed(c.keys, []store.View{v}, soon)
	}
	return reading
}

// listAgain yields the next messages to repeat. Each call looks twice as far as the last one.
func (c *Consumer) listAgain(yield func(store.Seq) bool) {
	s := c.prefetch.listed
	s.again = min(max(2*s.again, c.clients.demand()), aheadMax)
	c.pending.again.visit(s.again, yield)
}

// readListed starts a read of views, which has one element at most, and of the first messages of soon that are on disk. o may be nil.
func (f *prefetch) readListed(o *keyOrder, views []store.View, soon iter.Seq[store.Seq]) {
	if f.listed == nil {
		f.listed = &readCache{}
	}
	s := f.listed
	room := f.readBytes() - store.Size(views)
	views = append(s.views[:0], views...)
	defer func() {
		clear(views) // they would keep blocks in memory
		s.views = views
	}()
	if soon == nil {
		soon = func(func(store.Seq) bool) {}
	}
	for seq := range soon {
		if m, _ := s.find(seq); m != nil || (len(views) > 0 && seq == views[0].Seq()) {
			continue
		}
		v, err := f.msgs.View(seq)
		if err != nil || v.Hot() {
			continue
		}
		if room -= max(v.Size(), aheadEntry); (room < 0 && len(views) > 0) || len(views) == aheadMax {
			break
		}
		views = append(views, v)
	}
	if len(views) == 0 {
		return
	}
	slices.SortFunc(views, func(a, b store.View) int { return cmp.Compare(a.Seq(), b.Seq()) })
	s.asked = make([]store.Seq, len(views))
	for i := range views {
		s.asked[i] = views[i].Seq()
	}
	if o != nil && s.asked[0] >= o.frontier() {
		o.readFrom, o.readTo = s.asked[0], s.asked[len(s.asked)-1]
	}
	f.port.Fetch(views, true)
}

// readAhead reads the next upcoming messages while those of the last read are delivered.
func (f *prefetch) readAhead(o *keyOrder, delivering store.Seq) {
	if o.readFrom == 0 || delivering < o.readFrom || f.reading() {
		return
	}
	o.readFrom = 0
	if !o.backlog.unexamined() && len(o.upcoming)-o.head < upcomingAhead {
		o.upcoming = slices.Delete(o.upcoming, 0, o.head)
		o.head = 0
		_ = f.msgs.Walk(f.cfg.Filter, o.upcoming[len(o.upcoming)-1].seq+1, f.lastStored(), func(seq store.Seq, subject string) bool {
			o.upcoming = append(o.upcoming, located{seq, subject})
			return len(o.upcoming) < upcomingAhead
		}) // findUpcoming meets the same error
	}
	f.readListed(o, nil, o.listUpcoming)
}
