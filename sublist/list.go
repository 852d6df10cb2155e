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

// List is the interest of one account: its subscriptions by subject.
//
// Any goroutine may read. Several may write at once, each with the lock of the shard
// that the subject belongs to. Readers take no lock and write no shared memory. T is
// the caller's type of a subscriber; the list only compares pointers.
type List[T any] struct {
	// changes counts the changes of all subscriptions, after each change. If nothing
	// has changed, a cache hit compares only this word. wildGen counts the changes of
	// wildcard subscriptions.
	changes atomic.Uint64
	wildGen atomic.Uint64
	wild    atomic.Pointer[wilds[T]] // nil until the first wildcard
	salt    uint64                   // distinguishes lists in a shared cache
	lits    []literals[T]
	_       [64]byte

	wildInit sync.Mutex // held while wild is created
	matchers sync.Pool  // of *matcher[T], for matches without a cache
}

// matcher holds the temporary memory of one match.
type matcher[T any] struct {
	finder finder[T]
	merger merger[T]
}

// matcher returns a matcher. The caller puts it back into matchers.
func (l *List[T]) matcher() *matcher[T] {
	if m, ok := l.matchers.Get().(*matcher[T]); ok {
		return m
	}
	m := new(matcher[T])
	m.finder.init()
	return m
}

var salts atomic.Uint64

// New returns an empty list.
func New[T any](o Options) *List[T] {
	n := 16
	if o.Shards > 0 {
		n = 1 << bits.Len(uint(min(o.Shards, 1024)-1))
	}
	return &List[T]{
		salt: salts.Add(1) * 0x9e3779b97f4a7c15,
		lits: make([]literals[T], n),
	}
}

// literals returns the shard of a literal subject. Tables index by the low bits
// of a hash, shards by higher ones.
func (l *List[T]) literals(hash uint64) *literals[T] {
	return &l.lits[(hash>>48)&uint64(len(l.lits)-1)]
}

// Insert subscribes sub to subject, in queue group queue unless that is empty. The list
// keeps both strings. loop is the loop that owns sub, 0 to MaxLoop. weight is the
// number of subscribers that a queue member stands for: a route, for example, reports
// all its members as one. A weight below 1 counts as 1.
//
// If sub is already subscribed to that subject in that queue, only its weight changes.
//
// Errors: ErrInvalidSubject, ErrBadLoop.
func (l *List[T]) Insert(subject, queue string, loop int, weight int32, sub *T) error {
	_, err := l.InsertNew(subject, queue, loop, weight, sub)
	return err
}

// InsertNew is Insert. It also reports whether the subscription is new.
func (l *List[T]) InsertNew(subject, queue string, loop int, weight int32, sub *T) (bool, error) {
	if loop < 0 || loop > MaxLoop {
		return false, ErrBadLoop
	}
	sh, ok := analyse(subject)
	if !ok {
		return false, ErrInvalidSubject
	}
	m := member[T]{ref: sub, queue: queue, loop: uint16(loop), weight: max(weight, 1)}
	if sh.wild {
		return l.wilds().insert(subject, sh, m, l), nil
	}
	hash := hashOf(subject)
	return l.literals(hash).insert(hash, subject, m, &l.changes), nil
}

// wilds returns the part for wildcards. It creates that part at the first use.
func (l *List[T]) wilds() *wilds[T] {
	if w := l.wild.Load(); w != nil {
		return w
	}
	l.wildInit.Lock()
	defer l.wildInit.Unlock()
	w := l.wild.Load()
	if w == nil {
		w = newWilds[T](len(l.lits))
		l.wild.Store(w)
	}
	return w
}

// Remove ends a subscription and reports whether it existed.
func (l *List[T]) Remove(subject, queue string, sub *T) bool {
	sh, ok := analyse(subject)
	if !ok {
		return false
	}
	m := member[T]{ref: sub, queue: queue}
	if sh.wild {
		w := l.wild.Load()
		return w != nil && w.remove(subject, sh, m, l)
	}
	hash := hashOf(subject)
	return l.literals(hash).remove(hash, subject, m, &l.changes)
}

// Subscription is an argument of RemoveBatch.
type Subscription[T any] struct {
	Subject, Queue string
	Sub            *T
}

// RemoveBatch ends many subscriptions, for example of a closed connection. It returns
// the number of those that existed. Each takes less than a microsecond: to keep turns
// short, pass a few thousand at a time.
//
// Deprecated: Call Remove for each subscription.
func (l *List[T]) RemoveBatch(subs []Subscription[T]) int {
	n := 0
	for i := range subs {
		if l.Remove(subs[i].Subject, subs[i].Queue, subs[i].Sub) {
			n++
		}
	}
	return n
}

// Match fills r with the receivers of a message on subject, which is borrowed. r is the
// caller's scratch, whose slices are reused: it must not be a Result from a Cache.
func (l *List[T]) Match(subject []byte, r *Result[T]) {
	m := l.matcher()
	m.finder.find(l, view(subject))
	m.merger.build(r, m.finder.sets)
	m.finder.release()
	l.matchers.Put(m)
}

// HasInterest reports whether anybody receives messages on subject.
func (l *List[T]) HasInterest(subject []byte) bool {
	plain, queue := l.NumInterest(subject)
	return plain+queue > 0
}

// HasSubject reports whether anybody subscribes to exactly subject, which may have wildcards.
func (l *List[T]) HasSubject(subject string) bool {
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

// NumInterest returns the number of plain subscriptions and of queue members that match
// subject.
func (l *List[T]) NumInterest(subject []byte) (plain, queue int) {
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

// Count returns the number of subscriptions.
func (l *List[T]) Count() int { return l.Stats().Subscriptions }

// Stats are the counters of a list.
type Stats struct {
	Subscriptions    int
	Inserts, Removes uint64 // since New
}

// Stats adds the counters of all shards. If writers are busy, the counters are from
// slightly different moments.
func (l *List[T]) Stats() Stats {
	var st Stats
	add := func(t *tally) {
		// Removes are read first. Otherwise a removal between the two reads
		// could make the difference negative.
		st.Removes += t.removes.Load()
		st.Inserts += t.inserts.Load()
	}
	for i := range l.lits {
		add(&l.lits[i].tally)
	}
	if w := l.wild.Load(); w != nil {
		add(&w.root.tally)
		for i := range w.shards {
			add(&w.shards[i].tally)
		}
	}
	st.Subscriptions = int(st.Inserts - st.Removes)
	return st
}
