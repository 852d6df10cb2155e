package store

import "peregrine/jetstream/store/internal/format"

// chooser decides which slots of one block match a filter.
type chooser struct {
	filter  Filter
	every   bool
	literal string // the only subject that matches, if single is set
	single  bool
	prefix  string // see Filter.ends
	suffix  string
	ix      *columns
	memo    []uint8 // result for each name: 0 unknown, 1 matches, 2 does not match; may be nil
	steps   uint64  // spent on names, and not counted by the stream yet
}

func choose(f Filter) chooser {
	c := chooser{filter: f, every: f.All()}
	c.literal, c.single = f.literal()
	c.prefix, c.suffix = f.ends()
	return c
}

// enter prepares a chooser for some slots of a block whose columns are loaded. Results are
// remembered only if names are likely to occur twice.
func (se *searcher) enter(c *chooser, b *block, slots int) {
	c.ix, c.memo = b.ix, nil
	names := b.ix.Names.Len()
	if c.every || names > slots/2 {
		return
	}
	if cap(se.memo) < names {
		se.memo = make([]uint8, names, names+names/4)
	}
	c.memo = se.memo[:names]
	clear(c.memo)
}

// matches reports whether the slot with this word has a matching message.
func (c *chooser) matches(word uint32) bool {
	return word&format.SlotAbsent == 0 && (c.every || c.matchesName(word&format.SlotName))
}

func (c *chooser) matchesName(name uint32) (matches bool) {
	if c.memo != nil && c.memo[name] != 0 {
		return c.memo[name] == 1
	}
	switch subject := c.ix.Names.At(name); {
	case c.single:
		c.steps += stepsCompare
		matches = subject == c.literal
	case c.excludes(subject):
		c.steps += stepsCompare
	default:
		c.steps += c.filter.testSteps()
		matches = c.filter.matchesBefore(subject, len(c.filter.patterns))
	}
	if c.memo != nil {
		if c.memo[name] = 2; matches {
			c.memo[name] = 1
		}
	}
	return matches
}

// excludes reports that a subject lacks the literal end or beginning of the pattern. That costs far less than matching it.
func (c *chooser) excludes(subject string) bool {
	n, prefix, suffix := len(subject), len(c.prefix), len(c.suffix)
	if n < prefix+suffix || (suffix > 0 && subject[n-1] != c.suffix[suffix-1]) {
		return true
	}
	return subject[:prefix] != c.prefix || subject[n-suffix:] != c.suffix
}

// absent reports that a block with few names has no match. It returns false if that is not known.
func (c *chooser) absent(slots int) bool {
	if c.memo == nil || len(c.memo) > slots/16 {
		return false
	}
	for name := range c.memo {
		if c.matchesName(uint32(name)) {
			return false
		}
	}
	return true
}

// count adds the work for some slots without a match to the stream's steps.
func (se *searcher) count(c *chooser, slots int) {
	steps := c.steps + uint64(slots)*stepsSlot
	c.steps = 0
	se.stream.spend(steps)
}

// scanRun is the number of slots after which a scan counts its steps and skips removed messages.
const scanRun = 64

// scan calls visit for the matching messages between from and to, in ascending order. visit must
// not change the stream or start another search. If the slots without a match have cost more than
// budget steps, scan returns the sequence at which to continue. It returns 0 if it has reached to,
// or if visit has returned false.
func (se *searcher) scan(f Filter, from, to Seq, budget uint64, visit func(b *block, slot int, seq Seq) bool) (Seq, error) {
	s := se.stream
	from, to = max(from, s.first), min(to, s.last)
	if s.msgs == 0 || from > to {
		return 0, nil
	}
	c, wasted := choose(f), uint64(0)
	for i := max(s.blocks.indexOf(from), 0); i < len(s.blocks) && s.blocks[i].first <= to; i++ {
		b := s.blocks[i]
		if b.live == 0 || b.next() <= from {
			continue
		}
		if from = max(from, b.first); wasted > budget {
			return from, nil
		}
		if b.ix == nil {
			wasted += stepsColumn * uint64(b.slots)
		}
		if err := s.columns(b); se.skips(err) {
			continue
		} else if err != nil {
			return 0, err
		}
		slot, end := int(from-b.first), int(min(Seq(b.slots), to-b.first+1))
		slots := int(min(uint64(end-slot), max(budget, scanRun)))
		if se.enter(&c, b, slots); c.absent(slots) {
			wasted += c.steps
			se.count(&c, 1)
			continue
		}
		for slot < end {
			missed, present := 0, false
			for stop := min(slot+scanRun, end); slot < stop; slot++ {
				word := b.ix.Subject[slot]
				present = present || word&format.SlotAbsent == 0
				if !c.matches(word) {
					missed++
				} else if !visit(b, slot, b.first+Seq(slot)) {
					se.count(&c, missed)
					return 0, nil
				}
			}
			wasted += uint64(missed) * (stepsSlot + c.steps/scanRun)
			se.count(&c, missed)
			if !present {
				slot = int(min(Seq(s.deleted.NextAbsent(uint64(b.first)+uint64(slot))), b.next()) - b.first)
			}
			if wasted > budget && slot < end {
				return b.first + Seq(slot), nil
			}
		}
	}
	return 0, nil
}

// scanLast returns the newest matching message from from down to to. Errors: ErrNotFound.
func (se *searcher) scanLast(f Filter, from, to Seq) (Seq, error) {
	s := se.stream
	from, to = min(from, s.last), max(to, s.first)
	if s.msgs == 0 || from < to {
		return 0, ErrNotFound
	}
	c := choose(f)
	for i := s.blocks.indexOf(from); i >= 0 && s.blocks[i].next() > to; i-- {
		b := s.blocks[i]
		if b.live == 0 {
			continue
		}
		if err := s.columns(b); err != nil {
			return 0, err
		}
		slot, end := int(min(from, b.next()-1)-b.first), int(max(to, b.first)-b.first)
		if se.enter(&c, b, slot-end+1); c.absent(slot - end + 1) {
			se.count(&c, 1)
			continue
		}
		for slot >= end {
			start := slot
			for stop := max(slot-scanRun+1, end); slot >= stop; slot-- {
				if c.matches(b.ix.Subject[slot]) {
					se.count(&c, start-slot)
					return b.first + Seq(slot), nil
				}
			}
			se.count(&c, start-slot)
			if slot >= end {
				slot = max(int(int64(s.deleted.PrevAbsent(uint64(b.first)+uint64(slot)))-int64(b.first)), -1)
			}
		}
	}
	return 0, ErrNotFound
}
