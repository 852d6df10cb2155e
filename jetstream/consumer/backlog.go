package consumer

import (
	"maps"
	"slices"

	"peregrine/internal/base/fields"
	"peregrine/jetstream/store"
)

// backlog has the messages that were not delivered when the keys or the filter changed. Under the new keys, delivered and
// deferred messages of one key may alternate, so the backlog has one bit for each sequence. The consumer examines its messages
// again, before all later ones. It ends when all messages below its end are settled.
type backlog struct {
	pages      map[store.Seq][]byte // by sequence / pageSeqs; immutable
	numbers    []store.Seq          // of the pages, ascending
	cursor     store.Seq            // the first sequence that was not examined again
	end        store.Seq            // the backlog covers the sequences below this one
	numPending uint64               // its matching messages from cursor on, see keyOrder.counted
}

const pageSeqs = 4096

// unexamined reports whether the frontier lies in the backlog. A nil backlog is empty in this and the next methods.
func (b *backlog) unexamined() bool { return b != nil && b.cursor < b.end }

func (b *backlog) has(seq store.Seq) bool {
	if b == nil {
		return false
	}
	page := b.pages[seq/pageSeqs]
	return page != nil && page[seq%pageSeqs/8]&(1<<(seq%8)) != 0
}

// excludes reports whether the backlog knows that a message is not for delivery.
func (b *backlog) excludes(seq store.Seq) bool { return b != nil && seq < b.end && !b.has(seq) }

func (b *backlog) recount(env *environment) error {
	if !b.unexamined() {
		return nil
	}
	b.numPending = 0
	return b.walk(env, func(store.Seq, string) bool {
		b.numPending++
		return true
	})
}

// walk visits the matching messages from the cursor on, until visit returns false.
func (b *backlog) walk(env *environment, visit func(store.Seq, string) bool) (err error) {
	at, _ := slices.BinarySearch(b.numbers, b.cursor/pageSeqs)
	for more := true; more && err == nil && at < len(b.numbers); at++ {
		first := b.numbers[at] * pageSeqs
		err = env.msgs.Walk(env.cfg.Filter, max(first, b.cursor), min(first+pageSeqs, b.end)-1, func(seq store.Seq, subject string) bool {
			more = !b.has(seq) || visit(seq, subject)
			return more
		})
	}
	return err
}

func (b *backlog) add(seq store.Seq) {
	page := b.pages[seq/pageSeqs]
	if page == nil {
		page = make([]byte, pageSeqs/8)
		b.pages[seq/pageSeqs] = page
	}
	page[seq%pageSeqs/8] |= 1 << (seq % 8)
	b.cursor = min(b.cursor, seq)
}

// readBacklog returns the stored backlog, or nil. limit is the sequence after the stream's last message.
func readBacklog(stored []store.Attribute, limit store.Seq) *backlog {
	if len(stored) == 0 {
		return nil
	}
	b := &backlog{pages: map[store.Seq][]byte{}}
	exists := false
	for _, a := range stored {
		if number, ok := numberOf(attrPage, a.Key); ok && len(a.Value) == pageSeqs/8 {
			b.pages[number] = a.Value
			b.numbers = append(b.numbers, number)
		} else if a.Key == string(attrBacklog) {
			var end, cursor uint64
			readNumbers(a.Value, &end, &cursor)
			b.end = min(store.Seq(end), limit)
			b.cursor = store.Seq(max(cursor, 1))
			exists = true
		}
	}
	if !exists {
		return nil
	}
	return b
}

func (o *keyOrder) moveCursor(to store.Seq) {
	o.backlog.cursor = to
	o.backlog.saveBounds(o.state)
}

func (b *backlog) saveBounds(state *store.ConsumerState) {
	state.SetAttribute(string(attrBacklog), fields.Append(nil, uint64(b.end), uint64(b.cursor)))
}

// collectBacklog returns all messages below c.next that wait for their first delivery. It changes nothing. If the store
// fails, the result has all sequences that may wait: a duplicate delivery is better than a lost message.
func (c *Consumer) collectBacklog() *backlog {
	b := &backlog{pages: map[store.Seq][]byte{}, cursor: c.next, end: c.next}
	for seq := range c.skip.from(0) {
		b.add(seq)
	}
	if c.keys == nil {
		return b
	}
	from, frontier := c.keys.oldest(), c.keys.frontier()
	err := c.msgs.Walk(c.cfg.Filter, from, c.next-1, func(seq store.Seq, subject string) bool {
		if (seq >= frontier && c.keys.backlog.has(seq)) || c.keys.deferringKeyOf(seq, subject) != nil {
			b.add(seq)
		}
		return true
	})
	for seq := from; err != nil && seq < c.next; seq++ {
		if _, pending := c.state.Pending(seq); !pending && c.msgs.Has(seq) {
			b.add(seq)
		}
	}
	return b
}

// replaceBacklog stores b instead of the deferred messages and the former backlog. b may be nil. loadKeys must follow.
func (c *Consumer) replaceBacklog(b *backlog) {
	for _, a := range c.state.Attributes() {
		if a.Key != "" && (a.Key[0] == attrKey || a.Key[0] == attrPage || a.Key[0] == attrBacklog) {
			c.state.SetAttribute(a.Key, nil)
		}
	}
	if b == nil || (len(b.pages) == 0 && c.pending.count == 0) {
		return
	}
	for _, number := range slices.Sorted(maps.Keys(b.pages)) {
		c.state.SetAttribute(numberedKey(attrPage, number), b.pages[number])
	}
	b.saveBounds(c.state)
}

// endBacklog removes a backlog whose messages are all settled.
func (o *keyOrder) endBacklog() {
	for _, number := range o.backlog.numbers {
		o.state.SetAttribute(numberedKey(attrPage, number), nil)
	}
	o.state.SetAttribute(string(attrBacklog), nil)
	o.backlog = nil
}
