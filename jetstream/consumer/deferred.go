package consumer

import (
	"cmp"
	"slices"

	"peregrine/jetstream/store"
)

// This file finds the next message of a consumer with keys. It decides by the index alone, so a deferred message is read
// only for its delivery. Any search of the store may pause, and the state is stored during a pause. So each change of
// the stored state is complete before the next search.

const (
	upcomingMax   = 1024 // messages that are looked up at once
	upcomingAhead = 4096 // the same while they come from disk
	deferralsMax  = 8192 // messages that one call of Run defers
)

// frontier returns the first sequence that was not examined.
func (c *Consumer) frontier() store.Seq {
	if b := c.keys.backlog; b.unexamined() {
		return b.cursor
	}
	return c.next
}

// nextByKey returns the oldest waiting message whose key has room, or else the next message that need not wait.
func (c *Consumer) nextByKey(now int64) (candidate, outcome) {
	o := c.keys
	for c.countKeys() {
		if len(o.open) == 0 {
			next, result := c.examine(now)
			if result != found {
				return candidate{}, result
			}
			if result = c.load(next.seq, c.listUpcoming); result == found {
				c.readAhead(next.seq)
			}
			if result != nothing {
				return candidate{seq: next.seq, subject: next.subject, source: fromUpcoming}, result
			}
			c.passUpcoming()
			continue
		}
		k := o.open[0].key
		if len(k.returned) > 0 {
			return candidate{seq: k.returned[0], key: k, source: fromReturned}, c.load(k.returned[0], nil)
		}
		if k.known == 0 && c.searchKey(k, false) != nil {
			break
		}
		if k.known == 0 {
			continue // the key has ended
		}
		if result := c.load(k.next[0], c.listOpen); result != nothing {
			return candidate{seq: k.next[0], key: k, source: fromKey}, result
		}
		c.advance(k, now)
		o.review(k)
	}
	return candidate{}, nothing
}

// examine defers the upcoming messages whose keys are blocked, and returns the first other one.
func (c *Consumer) examine(now int64) (located, outcome) {
	o := c.keys
	for range deferralsMax {
		if o.head == len(o.upcoming) && !c.findUpcoming() {
			return located{}, nothing
		}
		next := o.upcoming[o.head]
		k := c.keyOf(next.subject)
		if !k.blocks() {
			return next, found
		}
		if k.from == 0 && c.keysAtLimit(next.seq) {
			return located{}, gated
		}
		c.passUpcoming()
		c.postpone(k, next.seq, now)
	}
	return located{}, searching
}

// examineAhead is examine for a consumer that can deliver nothing now. So its numbers do not depend on its requests.
func (c *Consumer) examineAhead(now int64) (more bool) {
	if c.keys == nil || !c.countKeys() {
		return false
	}
	_, result := c.examine(now)
	return result == searching
}

// keysAtLimit reports whether as many keys as allowed have deferred messages, and sends the advisory about that.
func (c *Consumer) keysAtLimit(seq store.Seq) bool {
	o := c.keys
	limit := c.cfg.MaxAckPending
	if limit == 0 || len(o.deferring) < limit {
		return false
	}
	if !o.advised {
		o.advised = true
		c.port.Advise(&Advisory{Event: DeferredLimit, Stream: seq})
	}
	return true
}

// findUpcoming looks up the next messages at the frontier. It returns false if there are none.
func (c *Consumer) findUpcoming() bool {
	o := c.keys
	o.forgetUpcoming()
	add := func(seq store.Seq, subject string) bool {
		o.upcoming = append(o.upcoming, located{seq, subject})
		return len(o.upcoming) < upcomingMax
	}
	if b := o.backlog; b.unexamined() {
		if err := b.walk(c, add); c.failed(err) || len(o.upcoming) > 0 {
			return len(o.upcoming) > 0
		}
		b.rest = 0
		c.moveCursor(b.end)
		c.floorBehind = true
	}
	last := c.lastStored()
	if !c.counted || c.rest > 0 {
		if err := c.msgs.Walk(c.cfg.Filter, c.searchStart(), last, add); c.failed(err) || len(o.upcoming) > 0 {
			return len(o.upcoming) > 0
		}
		c.next = max(c.next, last+1)
		c.rest = 0
		c.counted = true
	}
	c.drained = last
	return false
}

func (o *keyOrder) forgetUpcoming() {
	clear(o.upcoming)
	o.upcoming = o.upcoming[:0]
	o.head = 0
}

// passUpcoming moves the frontier past the first upcoming message.
func (c *Consumer) passUpcoming() {
	o := c.keys
	seq := o.upcoming[o.head].seq
	o.head++
	if o.backlog.unexamined() {
		o.backlog.rest -= min(o.backlog.rest, 1)
		c.moveCursor(seq + 1)
		return
	}
	c.next = seq + 1
	if c.counted && c.rest > 0 {
		c.rest--
	}
}

// postpone defers a message.
func (c *Consumer) postpone(k *key, seq store.Seq, now int64) {
	if k.from == 0 {
		k.from = seq
		k.since = now
		c.saveKey(k)
		c.keys.review(k)
		c.keysAtLimit(seq)
	}
	c.keys.tally(k, seq)
}

// tally counts a deferred message that is newer than all counted ones of its key.
func (o *keyOrder) tally(k *key, seq store.Seq) {
	if k.last == 0 || (k.known > 0 && k.known < keyNext && k.next[k.known-1] == k.last) {
		k.next[k.known] = seq
		k.known++
	}
	k.last = seq
	k.count++
	o.deferred++
}

// advance takes the first deferred message from its key. The caller reviews the key.
func (c *Consumer) advance(k *key, now int64) {
	k.from = k.next[0] + 1
	k.since = now
	k.known = copy(k.next[:], k.next[1:k.known])
	if k.from > k.last {
		c.endKey(k)
		return
	}
	if k.count > 1 { // only a search or the last bound ends a key, so a wrong count loses nothing
		k.count--
		c.keys.deferred--
	} else {
		c.keys.uncounted = append(c.keys.uncounted, k)
	}
	c.saveKey(k)
}

// endKey records that a key has no deferred message. The caller reviews the key.
func (c *Consumer) endKey(k *key) {
	o := c.keys
	o.deferred -= k.count
	k.from = 0
	k.last = 0
	k.count = 0
	k.known = 0
	c.state.SetAttribute(string(attrKey)+k.name, nil)
	if 2*(len(o.deferring)-1) < c.cfg.MaxAckPending {
		o.advised = false
	}
}

func (c *Consumer) saveKey(k *key) {
	c.state.SetAttribute(string(attrKey)+k.name, appendNumbers(make([]byte, 0, 16), uint64(k.from), uint64(k.since)))
}

// deferringKeyOf returns the key that defers a message, or nil.
func (c *Consumer) deferringKeyOf(seq store.Seq, subject string) *key {
	o := c.keys
	if len(o.deferring) == 0 || seq < o.deferring[0].from || seq >= c.frontier() || o.backlog.excludes(seq) {
		return nil
	}
	if k := c.keyOf(subject); k != nil && k.from != 0 && seq >= k.from && c.cfg.Filter.Matches(subject) {
		return k
	}
	return nil
}

// searchKey finds the next deferred messages of a key, and also counts them if all is set. It ends a key that has none.
func (c *Consumer) searchKey(k *key, all bool) error {
	var next [keyNext]store.Seq
	n := 0
	err := c.msgs.Walk(store.NewFilter(k.name), k.from, k.last, func(seq store.Seq, subject string) bool {
		if c.deferringKeyOf(seq, subject) != k {
			return true
		}
		if n < keyNext {
			next[n] = seq
		}
		n++
		return all || n < keyNext
	})
	if c.failed(err) {
		return err
	}
	k.next = next
	k.known = min(n, keyNext)
	if all || n < keyNext {
		c.keys.deferred = c.keys.deferred - k.count + uint64(n)
		k.count = uint64(n)
	}
	if n == 0 {
		c.endKey(k)
		c.keys.review(k)
		c.floorBehind = true
	}
	return nil
}

// countKeys counts the deferred messages and the backlog, if that is necessary. It returns false if the store has failed.
func (c *Consumer) countKeys() bool {
	o := c.keys
	for _, k := range o.uncounted {
		o.counted = o.counted && (k.from == 0 || c.searchKey(k, true) == nil)
	}
	o.uncounted = nil
	if o.counted {
		return true
	}
	keys := slices.Clone(o.deferring)
	names := make([]string, len(o.deferring))
	for i, k := range keys {
		k.last = 0
		k.count = 0
		k.known = 0
		names[i] = k.name
	}
	o.deferred = 0
	err := c.msgs.Walk(store.NewFilter(names...), o.oldest(), c.frontier()-1, func(seq store.Seq, subject string) bool {
		if k := c.deferringKeyOf(seq, subject); k != nil {
			o.tally(k, seq)
		}
		return true
	})
	if c.failed(err) || c.failed(o.backlog.recount(c)) {
		return false
	}
	for _, k := range keys {
		if k.count == 0 {
			c.endKey(k.key)
			o.review(k.key)
		}
	}
	o.counted = true
	c.floorBehind = true
	return true
}

// removedByKey is called after the removal of a message. subject is empty if it is unknown.
func (c *Consumer) removedByKey(seq store.Seq, subject string) {
	o := c.keys
	if seq >= c.frontier() {
		if at, found := o.placeOf(seq); found {
			copy(o.upcoming[o.head+1:], o.upcoming[o.head:o.head+at])
			o.head++
		}
		if b := o.backlog; b.has(seq) {
			b.rest -= min(b.rest, 1)
		}
		return
	}
	if subject == "" && seq >= o.oldest() {
		o.counted = false
	}
	k := c.deferringKeyOf(seq, subject)
	if k == nil || !o.counted || k.count == 0 {
		return
	}
	if at := slices.Index(k.next[:k.known], seq); at >= 0 {
		k.known = at + copy(k.next[at:], k.next[at+1:k.known])
	}
	o.deferred--
	if k.count--; k.count == 0 && c.searchKey(k, true) != nil {
		o.counted = false
	}
}

// needsByKey reports whether a message below c.next is deferred or in the backlog.
func (c *Consumer) needsByKey(seq store.Seq) bool {
	if seq >= c.frontier() {
		return c.keys.backlog.has(seq)
	}
	if seq < c.keys.oldest() {
		return false
	}
	subject, err := c.msgs.Subject(seq)
	if err != nil {
		return c.msgs.Has(seq)
	}
	return c.deferringKeyOf(seq, subject) != nil
}

// deferred returns the number of deferred messages.
func (c *Consumer) deferred() uint64 {
	if c.keys == nil {
		return 0
	}
	c.countKeys()
	return c.keys.deferred
}

// listUpcoming yields the upcoming messages after those of the last read, unless their keys have long queues.
func (c *Consumer) listUpcoming(yield func(store.Seq) bool) {
	o := c.keys
	long := o.deferred > uint64(2*len(o.deferring)+keyNext) // looking at the keys is worth its time
	from, _ := o.placeOf(o.readTo + 1)
	for _, next := range o.upcoming[o.head+from:] {
		if long {
			if k := c.keyOf(next.subject); k != nil && k.count >= keyNext {
				continue
			}
		}
		if !yield(next.seq) {
			return
		}
	}
}

// placeOf returns the place of a message among the upcoming ones, from head on.
func (o *keyOrder) placeOf(seq store.Seq) (at int, found bool) {
	return slices.BinarySearchFunc(o.upcoming[o.head:], seq, func(l located, seq store.Seq) int { return cmp.Compare(l.seq, seq) })
}

// listOpen yields the deferred messages that are due soon.
func (c *Consumer) listOpen(yield func(store.Seq) bool) {
	for depth := range keyNext {
		for _, k := range c.keys.open {
			if depth < k.known && !yield(k.next[depth]) {
				return
			}
		}
	}
}
