package sublist

import (
	"slices"
	"sync/atomic"
)

// wide is a set with many members. It has one lane per loop for plain members,
// and one per queue group. Adding and removing change one place. A reader builds
// a Result from the lanes when version has changed.
//
// Readers use version, plain and groups. All other fields belong to writers,
// which hold the lock of the shard.
type wide struct {
	version atomic.Uint64                // counts changes, after each change
	plain   atomic.Pointer[[]*plainLane] // ordered by loop; the list is immutable
	groups  lane[queueLane]

	slots map[*subscriber]plainSlot
	names map[string]*queueLane
}

type plainLane struct {
	lane[subscriber]
	loop uint16
}

type plainSlot struct {
	lane *plainLane
	at   uint32
}

// queueLane is one queue group of a wide set.
type queueLane struct {
	lane[queueMember]
	name  string
	at    uint32 // index among the groups
	slots map[*subscriber]uint32
}

type queueMember struct {
	ref    *subscriber
	weight int32
}

// widen copies a narrow set into a wide one.
func widen(s *set) *wide {
	w := &wide{slots: make(map[*subscriber]plainSlot), names: make(map[string]*queueLane)}
	for i, ref := range s.Plain {
		w.add(member{ref: ref, loop: s.loopOf(i)})
	}
	for i := range s.Groups {
		g := &s.Groups[i]
		for k, ref := range g.Members {
			w.add(member{ref: ref, queue: g.Name, weight: g.weight(k)})
		}
	}
	return w
}

// narrow copies a wide set with few members into a narrow one, nil when there
// are none.
func (w *wide) narrow() *set {
	var s *set
	put := func(m member) {
		if s == nil {
			s = newSet(m)
		} else {
			s, _ = s.with(m)
		}
	}
	w.eachPlain(func(ref *subscriber, loop uint16) bool {
		put(member{ref: ref, loop: loop})
		return true
	})
	w.groups.each(func(q *queueLane) bool {
		return q.each(func(m *queueMember) bool {
			put(member{ref: m.ref, queue: q.name, weight: m.weight})
			return true
		})
	})
	return s
}

func (w *wide) add(m member) change {
	if m.queue != "" {
		return w.addQueue(m)
	}
	if _, ok := w.slots[m.ref]; ok {
		return change{}
	}
	l := w.laneOf(m.loop)
	w.slots[m.ref] = plainSlot{l, l.add(m.ref)}
	w.version.Add(1)
	return change{counted: true, altered: true, edge: len(w.slots) == 1}
}

// laneOf returns the lane of a loop. It creates the lane for the loop's first
// member.
func (w *wide) laneOf(loop uint16) *plainLane {
	lanes := w.lanes()
	at, ok := slices.BinarySearchFunc(lanes, loop, func(l *plainLane, loop uint16) int {
		return int(l.loop) - int(loop)
	})
	if ok {
		return lanes[at]
	}
	l := &plainLane{loop: loop}
	grown := slices.Insert(slices.Clone(lanes), at, l)
	w.plain.Store(&grown)
	return l
}

func (w *wide) addQueue(m member) change {
	q := w.names[m.queue]
	c := change{counted: true, altered: true}
	if q == nil {
		q = &queueLane{name: m.queue, slots: make(map[*subscriber]uint32)}
		q.slots[m.ref] = q.add(&queueMember{m.ref, m.weight})
		q.at = w.groups.add(q)
		w.names[m.queue] = q
		c.edge = true
	} else if at, ok := q.slots[m.ref]; ok {
		if (*q.lane.slots.Load())[at].Load().weight == m.weight {
			return change{}
		}
		q.set(at, &queueMember{m.ref, m.weight})
		c.counted = false
	} else {
		q.slots[m.ref] = q.add(&queueMember{m.ref, m.weight})
	}
	w.version.Add(1)
	return c
}

func (w *wide) drop(m member) change {
	if m.queue != "" {
		return w.dropQueue(m)
	}
	p, ok := w.slots[m.ref]
	if !ok {
		return change{}
	}
	delete(w.slots, m.ref)
	p.lane.clear(p.at)
	p.lane.pack(func(ref *subscriber, at uint32) { w.slots[ref] = plainSlot{p.lane, at} })
	w.version.Add(1)
	return change{counted: true, altered: true, edge: len(w.slots) == 0}
}

func (w *wide) dropQueue(m member) change {
	q := w.names[m.queue]
	if q == nil {
		return change{}
	}
	at, ok := q.slots[m.ref]
	if !ok {
		return change{}
	}
	delete(q.slots, m.ref)
	q.clear(at)
	c := change{counted: true, altered: true, edge: len(q.slots) == 0}
	if c.edge {
		delete(w.names, m.queue)
		w.groups.clear(q.at)
		w.groups.pack(func(q *queueLane, at uint32) { q.at = at })
	} else {
		q.pack(func(m *queueMember, at uint32) { q.slots[m.ref] = at })
	}
	w.version.Add(1)
	return c
}

// total returns the number of members. Only writers may call it. It is exact
// and cheap only near narrowMax.
func (w *wide) total() int {
	n := len(w.slots)
	if n > narrowMax || len(w.names) > narrowMax {
		return narrowMax + 1
	}
	for _, q := range w.names {
		n += len(q.slots)
	}
	return n
}

// lanes returns the plain lanes, loops ascending.
func (w *wide) lanes() []*plainLane {
	if p := w.plain.Load(); p != nil {
		return *p
	}
	return nil
}

func (w *wide) eachPlain(f func(ref *subscriber, loop uint16) bool) bool {
	for _, l := range w.lanes() {
		if !l.each(func(ref *subscriber) bool { return f(ref, l.loop) }) {
			return false
		}
	}
	return true
}

// The following functions are used by matches. They have no closures, because
// closures would be allocated.

func (w *wide) plainInto(dst []*subscriber) []*subscriber {
	plain, _ := w.counts()
	dst = slices.Grow(dst, plain)
	for _, l := range w.lanes() {
		slots := l.all()
		for i := range slots {
			if ref := slots[i].Load(); ref != nil {
				dst = append(dst, ref)
			}
		}
	}
	return dst
}

func (w *wide) appendPlain(m *merger) {
	for _, l := range w.lanes() {
		slots := l.all()
		for i := range slots {
			if ref := slots[i].Load(); ref != nil {
				m.add(ref, l.loop)
			}
		}
	}
}

func (w *wide) appendGroups(dst *result, index map[string]int) {
	groups := w.groups.all()
	for i := range groups {
		q := groups[i].Load()
		if q == nil {
			continue
		}
		var d *group // created at the first member, so that a group whose last member has just gone does not appear
		slots := q.all()
		for k := range slots {
			m := slots[k].Load()
			if m == nil {
				continue
			}
			if d == nil {
				d = dst.group(q.name, index)
				d.Members = slices.Grow(d.Members, int(q.live.Load()))
			}
			d.add(m.ref, m.weight)
		}
	}
}

func (w *wide) counts() (plain, queue int) {
	for _, l := range w.lanes() {
		plain += int(l.live.Load())
	}
	groups := w.groups.all()
	for i := range groups {
		if q := groups[i].Load(); q != nil {
			queue += int(q.live.Load())
		}
	}
	return plain, queue
}

func (w *wide) each(f func(queue string, ref *subscriber) bool) bool {
	return w.eachPlain(func(ref *subscriber, _ uint16) bool { return f("", ref) }) &&
		w.groups.each(func(q *queueLane) bool {
			return q.each(func(m *queueMember) bool { return f(q.name, m.ref) })
		})
}
