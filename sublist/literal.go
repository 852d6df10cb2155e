package sublist

import (
	"sync"
	"sync/atomic"
)

// literals is one shard of the subjects without wildcards. Readers use table and
// births; mu guards everything else. It is one cache line long.
type literals struct {
	table table[entry]
	// births counts new entries, after each is in the table. A cache that has
	// found no entry for a subject need not search again while births is
	// unchanged.
	births atomic.Uint64

	mu      sync.Mutex
	watches map[interestKey][]*Watch
	_       [16]byte // fills a cache line
}

// find returns the entry of a literal subject, or nil. Any goroutine may call it.
func (l *literals) find(hash uint64, subject string) *entry {
	cells := l.table.candidates(hash)
	if cells == nil {
		return nil
	}
	mask := uint64(len(cells) - 1)
	for i := hash & mask; ; i = (i + 1) & mask {
		switch cells[i].hash.Load() {
		case hash:
			if e := cells[i].ptr.Load(); e != nil && e.subject == subject {
				return e
			}
		case cellEmpty:
			return nil
		}
	}
}

// insert adds m to a subject and reports whether it was not there before. changes has
// the list's counters for the subject.
func (l *literals) insert(hash uint64, subject string, m member, changes *tally) bool {
	l.mu.Lock()
	e := l.find(hash, subject)
	var c change
	if e == nil {
		e, c = newEntry(subject, m)
		l.table.insert(hash, e)
		l.births.Add(1)
	} else {
		c = e.add(m)
	}
	if c.counted {
		changes.inserts.Add(1)
	}
	if c.altered {
		changes.n.Add(1)
	}
	told := l.tell(c, subject, m.queue, true)
	l.mu.Unlock()
	deliver(told)
	return c.counted
}

// remove takes m off a subject and reports whether it was there.
func (l *literals) remove(hash uint64, subject string, m member, changes *tally) bool {
	l.mu.Lock()
	e := l.find(hash, subject)
	if e == nil {
		l.mu.Unlock()
		return false
	}
	c := e.drop(m)
	if c.counted {
		changes.removes.Add(1)
	}
	if c.empty {
		l.table.remove(hash, e)
	}
	if c.altered {
		changes.n.Add(1)
	}
	told := l.tell(c, subject, m.queue, false)
	l.mu.Unlock()
	deliver(told)
	return c.counted
}
