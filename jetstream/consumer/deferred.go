package consumer

import (
	"cmp"
	"slices"

	"peregrine/internal/base/fields"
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
func (o *keyOrder) frontier() store.Seq {
	if b := o.backlog; b.unexamined() {
		return b.cursor
	}
	return o.progress.next
}

// nextByKey returns the oldest waiting message whose key has room, or else the next message that need not wait.
func (c *Consumer) nextByKey(now int64) (candidate, outcome) {
	o := c.keys
	for o.recount() {
		if len(o.open) == 0 {
			next, result := o.examine(now)
			if result != found {
				return candidate{}, result
			}
			if result = c.load(next.seq, o.listUpcoming); result == found {
				c.prefetch.readAhead(o, next.seq)
			}
			if result != nothing {
				return candidate{seq: next.seq, subject: next.subject, source: fromUpcoming}, result
			}
			o.passUpcoming()
			continue
		}
		k := o.open[0].key
		if len(k.returned) > 0 {
			return candidate{seq: k.returned[0], key: k, source: fromReturned}, c.load(k.returned[0], nil)
		}
		if k.known == 0 && o.searchKey(k, false) != nil {
			break
		}
		if k.known == 0 {
			continue // the key has ended
		}
		if result := c.load(k.next[0], o.listOpen); result != nothing {
			return candidate{seq: k.next[0], key: k, source: fromKey}, result
		}
		o.advance(k, now)
		o.review(k)
	}
	return candidate{}, nothing
}

// examine defers the upcoming messages whose keys are blocked, and returns the first other one.
func (o *keyOrder) examine(now int64) (located, outcome) {
	for range deferralsMax {
		if o.head == len(o.upcoming) && !o.findUpcoming() {
			return located{}, nothing
		}
		next := o.upcoming[o.head]
		k := o.keyOf(next.subject)
		if !k.blocks() {
			return next, found
		}
		if k.from == 0 && o.atLimit(next.seq) {
			return located{}, gated
		}
		o.passUpcoming()
		o.postpone(k, next.seq, now)
	}
	return located{}, searching
}

// examineAhead is examine for a consumer that can deliver nothing now. So its numbers do not depend on its requests. o may be nil.
func (o *keyOrder) examineAhead(now int64) (more bool) {
	if o == nil || !o.recount() {
		return false
	}
	_, result := o.examine(now)
	return result == searching
}

// atLimit reports whether as many keys as allowed have deferred messages, and sends the advisory about that.
func (o *keyOrder) atLimit(seq store.Seq) bool {
	limit := o.cfg.MaxAckPending
	if limit == 0 || len(o.deferring) < limit {
		return false
	}
	if !o.advised {
		o.advised = true
		o.port.Advise(&Advisory{Event: DeferredLimit, Stream: seq})
	}
	return true
}

// findUpcoming looks up the next messages at the frontier. It returns false if there are none.
func (o *keyOrder) findUpcoming() bool {
	o.forgetUpcoming()
	add := func(seq store.Seq, subject string) bool {
		o.upcoming = append(o.upcoming, located{seq, subject})
		return len(o.upcoming) < upcomingMax
	}
	if b := o.backlog; b.unexamined() {
		if err := b.walk(o.environment, add); o.progress.failed(err) || len(o.upcoming) > 0 {
			return len(o.upcoming) > 0
		}
		b.numPending = 0
		o.moveCursor(b.end)
		o.progress.floorBehind = true
	}
	last := o.lastStored()
	if !o.progress.counted || o.progress.numPending > 0 {
		if err := o.msgs.Walk(o.cfg.Filter, o.progress.searchStart(), last, add); o.progress.failed(err) || len(o.upcoming) > 0 {
			return len(o.upcoming) > 0
		}
		o.progress.next = max(o.progress.next, last+1)
		o.progress.numPending = 0
		o.progress.counted = true
	}
	o.progress.drained = last
	return false
}

func (o *keyOrder) forgetUpcoming() {
	clear(o.upcoming)
	o.upcoming = o.upcoming[:0]
	o.head = 0
}

// passUpcoming moves the frontier past the first upcoming message.
func (o *keyOrder) passUpcoming() {
	seq := o.upcoming[o.head].seq
	o.head++
	if o.backlog.unexamined() {
		o.backlog.numPending -= min(o.backlog.numPending, 1)
		o.moveCursor(seq + 1)
		return
	}
	o.progress.pass(seq)
}

// postpone defers a message.
func (o *keyOrder) postpone(k *key, seq store.Seq, now int64) {
	if k.from == 0 {
		k.from = seq
		k.since = now
		o.saveKey(k)
		o.review(k)
		o.atLimit(seq)
	}
	o.tally(k, seq)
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
func (o *keyOrder) advance(k *key, now int64) {
	k.from = k.next[0] + 1
	k.since = now
	k.known = copy(k.next[:], k.next[1:k.known])
	if k.from > k.last {
		o.endKey(k)
		return
	}
	if k.count > 1 { // only a search or the last bound ends a key, so a wrong count loses nothing
		k.count--
		o.deferred--
	} else {
		o.uncounted = append(o.uncounted, k)
	}
	o.saveKey(k)
}

// endKey records that a key has no deferred message. The caller reviews the key.
func (o *keyOrder) endKey(k *key) {
	o.deferred -= k.count
	k.from = 0
	k.last = 0
	k.count = 0
	k.known = 0
	o.state.SetAttribute(string(attrKey)+k.name, nil)
	if 2*(len(o.deferring)-1) < o.cfg.MaxAckPending {
		o.advised = false
	}
}

func (o *keyOrder) saveKey(k *key) {
	o.state.SetAttribute(string(attrKey)+k.name, fields.Append(make([]byte, 0, 16), uint64(k.from), uint64(k.since)))
}

// deferringKeyOf returns the key that defers a message, or nil.
func (o *keyOrder) deferringKeyOf(seq store.Seq, subject string) *key {
	if len(o.deferring) == 0 || seq < o.deferring[0].from || seq >= o.frontier() || o.backlog.excludes(seq) {
		return nil
	}
	if k := o.keyOf(subject); k != nil && k.from != 0 && seq >= k.from && o.cfg.Filter.Matches(subject) {
		return k
	}
	return nil
}

// searchKey finds the next deferred messages of a key, and also counts them if all is set. It ends a key that has none.
func (o *keyOrder) searchKey(k *key, all bool) error {
	var next [keyNext]store.Seq
	n := 0
	err := o.msgs.Walk(store.NewFilter(k.name), k.from, k.last, func(seq store.Seq, subject string) bool {
		if o.deferringKeyOf(seq, subject) != k {
			return true
		}
		if n < keyNext {
			next[n] = seq
		}
		n++
		return all || n < keyNext
	})
	if o.progress.failed(err) {
		return err
	}
	k.next = next
	k.known = min(n, keyNext)
	if all || n < keyNext {
		o.deferred = o.deferred - k.count + uint64(n)
		k.count = uint64(n)
	}
	if n == 0 {
		o.endKey(k)
		o.review(k)
		o.progress.floorBehind = true
	}
	return nil
}

// recount counts the deferred messages and the backlog, if that is necessary. It returns false if the store has failed.
func (o *keyOrder) recount() bool {
	for _, k := range o.uncounted {
		o.counted = o.counted && (k.from == 0 || o.searchKey(k, true) == nil)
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
	err := o.msgs.Walk(store.NewFilter(names...), o.oldest(), o.frontier()-1, func(seq store.Seq, subject string) bool {
		if k := o.deferringKeyOf(seq, subject); k != nil {
			o.tally(k, seq)
		}
		return true
	})
	if o.progress.failed(err) || o.progress.failed(o.backlog.recount(o.environment)) {
		return false
	}
	for _, k := range keys {
		if k.count == 0 {
			o.endKey(k.key)
			o.review(k.key)
		}
	}
	o.counted = true
	o.progress.floorBehind = true
	return true
}

// removed is called after the removal of a message. subject is empty if it is unknown.
func (o *keyOrder) removed(seq store.Seq, subject string) {
	if seq >= o.frontier() {
		if at, found := o.placeOf(seq); found {
			copy(o.upcoming[o.head+1:], o.upcoming[o.head:o.head+at])
			o.head++
		}
		if b := o.backlog; b.has(seq) {
			b.numPending -= min(b.numPending, 1)
		}
		return
	}
	if subject == "" && seq >= o.oldest() {
		o.counted = false
	}
	k := o.deferringKeyOf(seq, subject)
	if k == nil || !o.counted || k.count == 0 {
		return
	}
	if at := slices.Index(k.next[:k.known], seq); at >= 0 {
		k.known = at + copy(k.next[at:], k.next[at+1:k.known])
	}
	o.deferred--
	if k.count--; k.count == 0 && o.searchKey(k, true) != nil {
		o.counted = false
	}
}

// needs reports whether a message below progress.next is deferred or in the backlog.
func (o *keyOrder) needs(seq store.Seq) bool {
	if seq >= o.frontier() {
		return o.backlog.has(seq)
	}
	if seq < o.oldest() {
		return false
	}
	subject, err := o.msgs.Subject(seq)
	if err != nil {
		return o.msgs.Has(seq)
	}
	return o.deferringKeyOf(seq, subject) != nil
}

// numDeferred returns the number of deferred messages. o may be nil.
func (o *keyOrder) numDeferred() uint64 {
	if o == nil {
		return 0
	}
	o.recount()
	return o.deferred
}

// listUpcoming yields the upcoming messages after those of the last read, unless their keys have long queues.
func (o *keyOrder) listUpcoming(yield func(store.Seq) bool) {
	long := o.deferred > uint64(2*len(o.deferring)+keyNext) // looking at the keys is worth its time
	from, _ := o.placeOf(o.readTo + 1)
	for _, next := range o.upcoming[o.head+from:] {
		if long {
			if k := o.keyOf(next.subject); k != nil && k.count >= keyNext {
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
func (o *keyOrder) listOpen(yield func(store.Seq) bool) {
	for depth := range keyNext {
		for _, k := range o.open {
			if depth < k.known && !yield(k.next[depth]) {
				return
			}
		}
	}
}
