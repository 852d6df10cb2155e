package sublist

import "sync/atomic"

// lane is a growing array of places whose readers take no lock. A value stays at
// its place until it is removed or the lane is packed, so adding and removing do
// not copy other values. Readers scan all places and skip empty ones. A scan
// sees every value that is in the lane during the whole scan.
//
// Writers hold the lock of the shard to which the lane belongs.
type lane[E any] struct {
	slots atomic.Pointer[[]atomic.Pointer[E]]
	live  atomic.Int32 // number of values
	next  uint32       // this place and all later ones were never used
	free  []uint32     // empty places below next
}

const minSlots = 16

// all returns the places to scan. Empty places contain nil.
func (l *lane[E]) all() []atomic.Pointer[E] {
	if p := l.slots.Load(); p != nil {
		return *p
	}
	return nil
}

// add stores e and returns its place.
func (l *lane[E]) add(e *E) uint32 {
	l.live.Add(1)
	if n := len(l.free); n > 0 {
		at := l.free[n-1]
		l.free = l.free[:n-1]
		(*l.slots.Load())[at].Store(e)
		return at
	}
	slots := l.all()
	at := l.next
	l.next++
	if int(at) == len(slots) {
		grown := make([]atomic.Pointer[E], max(minSlots, 2*len(slots)))
		for i := range slots {
			grown[i].Store(slots[i].Load())
		}
		grown[at].Store(e)
		l.slots.Store(&grown)
		return at
	}
	slots[at].Store(e)
	return at
}

// set replaces the value at a place.
func (l *lane[E]) set(at uint32, e *E) { (*l.slots.Load())[at].Store(e) }

// clear empties a place.
func (l *lane[E]) clear(at uint32) {
	(*l.slots.Load())[at].Store(nil)
	l.free = append(l.free, at)
	l.live.Add(-1)
}

// pack moves the values together if most places are empty. It calls moved with
// the new place of each value.
func (l *lane[E]) pack(moved func(e *E, at uint32)) {
	old := *l.slots.Load()
	live := int(l.live.Load())
	if len(old) <= 4*minSlots || live*4 > len(old) {
		return
	}
	packed := make([]atomic.Pointer[E], max(minSlots, 2*live))
	l.next, l.free = 0, nil
	for i := range old {
		if e := old[i].Load(); e != nil {
			packed[l.next].Store(e)
			moved(e, l.next)
			l.next++
		}
	}
	l.slots.Store(&packed)
}

// each calls f for every value until f returns false, and reports whether all
// were visited.
func (l *lane[E]) each(f func(*E) bool) bool {
	slots := l.all()
	for i := range slots {
		if e := slots[i].Load(); e != nil && !f(e) {
			return false
		}
	}
	return true
}
