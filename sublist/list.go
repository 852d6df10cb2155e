package sublist

import (
	"errors"
	"math"
	"math/bits"
	"sync"
	"sync/atomic"
)

// ErrBadLoop is returned for a loop number that is out of range.
var ErrBadLoop = errors.New("sublist: loop out of range")

// MaxLoop is the largest loop number a subscriber may belong to.
const MaxLoop = math.MaxUint16

// Options configures a List. The zero value suits an ordinary account.
type Options struct {
	// Shards is the number of parts that can change at the same time, rounded up to a
	// power of two. Default 16.
	Shards int
}

// list is the core of a List.
type list struct {
	wild    atomic.Pointer[wilds] // nil until the first wildcard
	salt    uint64                // distinguishes lists in a shared cache
	lits    []literals
	_       [64]byte
	changes changes
	wildGen atomic.Uint64 // counts the changes of wildcard subscriptions

	wildInit sync.Mutex // held while wild is created
	matchers sync.Pool  // of *matcher, for matches without a cache
}

// matcher holds the temporary memory of one match.
type matcher struct {
	finder finder
	merger merger
}

// matcher returns a matcher. The caller puts it back into matchers.
func (l *list) matcher() *matcher {
	if m, ok := l.matchers.Get().(*matcher); ok {
		return m
	}
	m := new(matcher)
	m.finder.init()
	return m
}

var salts atomic.Uint64

func newList(o Options) *list {
	n := 16
	if o.Shards > 0 {
		n = 1 << bits.Len(uint(min(o.Shards, 1024)-1))
	}
	return &list{
		salt: salts.Add(1) * 0x9e3779b97f4a7c15,
		lits: make([]literals, n),
	}
}

// literals returns the shard of a literal subject. Tables index by the low bits
// of a hash, shards by higher ones.
func (l *list) literals(hash uint64) *literals {
	return &l.lits[(hash>>48)&uint64(len(l.lits)-1)]
}

func (l *list) insert(subject, queue string, loop int, weight int32, sub *subscriber) (bool, error) {
	if loop < 0 || loop > MaxLoop {
		return false, ErrBadLoop
	}
	sh, ok := analyse(subject)
	if !ok {
		return false, ErrInvalidSubject
	}
	m := member{ref: sub, queue: queue, loop: uint16(loop), weight: max(weight, 1)}
	if sh.wild {
		return l.wilds().insert(subject, sh, m, l), nil
	}
	hash := hashOf(subject)
	return l.literals(hash).insert(hash, subject, m, l.changes.tally(subject[0])), nil
}

// wilds returns the part for wildcards. It creates that part at the first use.
func (l *list) wilds() *wilds {
	if w := l.wild.Load(); w != nil {
		return w
	}
	l.wildInit.Lock()
	defer l.wildInit.Unlock()
	w := l.wild.Load()
	if w == nil {
		w = newWilds(len(l.lits))
		l.wild.Store(w)
	}
	return w
}

func (l *list) remove(subject, queue string, sub *subscriber) bool {
	sh, ok := analyse(subject)
	if !ok {
		return false
	}
	m := member{ref: sub, queue: queue}
	if sh.wild {
		w := l.wild.Load()
		return w != nil && w.remove(subject, sh, m, l)
	}
	hash := hashOf(subject)
	return l.literals(hash).remove(hash, subject, m, l.changes.tally(subject[0]))
}

func (l *list) match(subject []byte, r *result) {
	m := l.matcher()
	m.finder.find(l, view(subject))
	m.merger.build(r, m.finder.sets)
	m.finder.release()
	l.matchers.Put(m)
}

func (l *list) hasSubject(subject string) bool {
	sh, ok := analyse(subject)
	if !ok {
		return false
	}
	if sh.wild {
		w := l.wild.Load()
		return w != nil && w.has(subject, sh)
	}
	hash := hashOf(subject)
	e := l.literals(hash).find(hash, subject)
	return e != nil && e.set.Load() != nil
}

func (l *list) numInterest(subject []byte) (plain, queue int) {
	m := l.matcher()
	m.finder.find(l, view(subject))
	for _, s := range m.finder.sets {
		p, q := s.counts()
		plain, queue = plain+p, queue+q
	}
	m.finder.release()
	l.matchers.Put(m)
	return plain, queue
}

// Stats are the counters of a list.
type Stats struct {
	Subscriptions    int
	Inserts, Removes uint64 // since New
}

func (l *list) stats() Stats {
	var st Stats
	for i := range l.changes {
		t := &l.changes[i]
		// Removes are read first. Otherwise a removal between the two reads
		// could make the difference negative.
		st.Removes += t.removes.Load()
		st.Inserts += t.inserts.Load()
	}
	st.Subscriptions = int(st.Inserts - st.Removes)
	return st
}
