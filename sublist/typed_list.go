package sublist

import (
	"iter"
	"unsafe"
)

// List is the interest of one account: its subscriptions by subject.
//
// Any goroutine may read. Several may write at once, each with the lock of the shard
// that the subject belongs to. Readers take no lock and write no shared memory. T is
// the caller's type of a subscriber; the list only compares pointers.
type List[T any] struct {
	core listHandle
}

// New returns an empty list.
func New[T any](o Options) *List[T] { return &List[T]{core: listNew(o)} }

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
	return listInsert(l.core, subject, queue, loop, weight, unsafe.Pointer(sub))
}

// InsertPlain is Insert without a queue group, for callers that remember many subjects of one subscriber. key stands for
// a literal subject; it is 0 for a pattern. Two subjects may have the same key, but hardly ever do.
//
// Errors: ErrInvalidSubject, ErrBadLoop.
func (l *List[T]) InsertPlain(subject string, loop int, sub *T) (key uint64, isNew bool, err error) {
	isNew, err = l.InsertNew(subject, "", loop, 1, sub)
	return KeyOf(subject), isNew, err
}

// Remove ends a subscription and reports whether it existed.
func (l *List[T]) Remove(subject, queue string, sub *T) bool {
	return listRemove(l.core, subject, queue, unsafe.Pointer(sub))
}

// Match fills r with the receivers of a message on subject, which is borrowed. r is the
// caller's scratch, whose slices are reused: it must not be a Result from a Cache.
func (l *List[T]) Match(subject []byte, r *Result[T]) { listMatch(l.core, subject, unsafe.Pointer(r)) }

// HasInterest reports whether anybody receives messages on subject.
func (l *List[T]) HasInterest(subject []byte) bool {
	plain, queue := l.NumInterest(subject)
	return plain+queue > 0
}

// HasSubject reports whether anybody subscribes to exactly subject, which may have wildcards.
func (l *List[T]) HasSubject(subject string) bool { return listHasSubject(l.core, subject) }

// NumInterest returns the number of plain subscriptions and of queue members that match
// subject.
func (l *List[T]) NumInterest(subject []byte) (plain, queue int) {
	return listNumInterest(l.core, subject)
}

// AppendExact appends the plain subscriptions to exactly pattern, which must have a wildcard. Like Match, it takes no lock.
func (l *List[T]) AppendExact(dst []*T, pattern string) []*T {
	listAppendExact(l.core, unsafe.Pointer(&dst), pattern)
	return dst
}

// WithKey returns the literal subjects with a key to which sub is subscribed outside of queue groups. The caller may end
// these subscriptions meanwhile.
func (l *List[T]) WithKey(key uint64, sub *T) iter.Seq[string] {
	return func(yield func(string) bool) { listWithKey(l.core, key, unsafe.Pointer(sub), yield) }
}

// Stats adds the counters of all shards. If writers are busy, the counters are from
// slightly different moments.
func (l *List[T]) Stats() Stats { return listStats(l.core) }

// Watch calls call when the first subscription to exactly subject begins and when
// the last one ends. It counts members of the queue group queue, or plain
// subscriptions if queue is empty. It does not count wildcard subscriptions that
// match subject. Before Watch returns, it calls call with the present state,
// unless another goroutine is already doing so.
//
// Errors: ErrInvalidSubject when subject has a wildcard token, ErrNilWatch.
func (l *List[T]) Watch(subject, queue string, call func(interested bool)) (*Watch, error) {
	return listWatch(l.core, subject, queue, call)
}

// Range calls f for every subscription until f returns false. It takes no lock. It
// includes every subscription that exists during the whole call, and perhaps some that
// begin or end meanwhile.
func (l *List[T]) Range(f func(subject, queue string, sub *T) bool) {
	listRange(l.core, func(subject, queue string, sub unsafe.Pointer) bool { return f(subject, queue, (*T)(sub)) })
}
