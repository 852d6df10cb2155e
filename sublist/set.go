package sublist

import (
	"slices"
	"sync/atomic"
)

// entry is a subscribed subject with all its subscribers. If set is nil, the
// entry has been removed from its table or node for good; a later subscription
// to the same subject creates a new entry.
type entry struct {
	subject string
	set     atomic.Pointer[set]
}

// A small set consists of immutable arrays, which are copied at each change and
// shared with results. A large set consists of lanes, where a change costs the
// same at any size. The two limits differ, so a set whose size varies a little
// does not change its form all the time.
const (
	wideMin   = 48 // number of members from which a set is wide
	narrowMax = 16 // number of members at which a wide set becomes narrow again
)

// set holds the subscribers to one subject. A narrow set is immutable, and its
// Result is complete. A wide set has its members in wide, and an empty Result.
type set struct {
	result
	ext  *extension // nil for most sets
	loop uint16     // loop of all plain members, unless ext.loops is set
	n    uint16     // number of members of a narrow set
}

// extension holds fields that only few sets need.
type extension struct {
	loops []uint16 // loop of each plain member, if they differ
	wide  *wide
}

// member is a subscriber with its subscription's properties. weight is at least
// 1.
type member struct {
	ref    *subscriber
	queue  string // "" for a plain subscriber
	loop   uint16
	weight int32
}

// change describes the effect of an insert or a remove on a set.
type change struct {
	counted bool // a member was added or removed
	altered bool // cached results are outdated
	edge    bool // the first plain member or group member came, or the last one went
	empty   bool // the set has no members left
}

// add adds m to the set of e. The caller holds the lock of e's shard.
func (e *entry) add(m member) change {
	s := e.set.Load()
	if s == nil {
		e.set.Store(newSet(m))
		return change{counted: true, altered: true, edge: true}
	}
	if w := s.wide(); w != nil {
		return w.add(m)
	}
	if s.n >= wideMin {
		w := widen(s)
		c := w.add(m)
		e.set.Store(&set{ext: &extension{wide: w}})
		c.altered = true
		return c
	}
	ns, c := s.with(m)
	if c.altered {
		e.set.Store(ns)
	}
	return c
}

// drop removes m from the set of e. An empty set becomes nil. The caller holds
// the lock of e's shard.
func (e *entry) drop(m member) change {
	s := e.set.Load()
	if s == nil {
		return change{}
	}
	var c change
	w := s.wide()
	if w != nil {
		c = w.drop(m)
		if !c.altered || w.total() > narrowMax {
			return c
		}
		s = w.narrow()
	} else {
		s, c = s.without(m)
	}
	if !c.altered {
		return c
	}
	if s == nil {
		c.empty = true
	}
	e.set.Store(s)
	return c
}

// first is the memory of an entry with one plain subscriber, which is the usual case. One piece of memory is
// cheaper than three, above all for the garbage collector.
type first struct {
	entry
	set   set
	plain [1]*subscriber
}

// newEntry returns the entry of a new subject with its first subscriber.
func newEntry(subject string, m member) (*entry, change) {
	if m.queue != "" {
		e := &entry{subject: subject}
		return e, e.add(m)
	}
	f := &first{plain: [1]*subscriber{m.ref}}
	f.subject = subject
	f.set.Plain, f.set.loop, f.set.n = f.plain[:], m.loop, 1
	f.entry.set.Store(&f.set)
	return &f.entry, change{counted: true, altered: true, edge: true}
}

func newSet(m member) *set {
	s := &set{n: 1}
	if m.queue == "" {
		s.Plain, s.loop = []*subscriber{m.ref}, m.loop
	} else {
		g := group{Name: m.queue}
		g.add(m.ref, m.weight)
		s.Groups = []group{g}
	}
	return s
}

func (s *set) wide() *wide {
	if s.ext == nil {
		return nil
	}
	return s.ext.wide
}

// loopOf returns the loop of Plain[i] in a narrow set.
func (s *set) loopOf(i int) uint16 {
	if s.ext == nil {
		return s.loop
	}
	return s.ext.loops[i]
}

// with returns a copy of a narrow set with m added.
func (s *set) with(m member) (*set, change) {
	if m.queue != "" {
		return s.withQueue(m)
	}
	if slices.Contains(s.Plain, m.ref) {
		return s, change{}
	}
	at := 0
	for at < len(s.Plain) && s.loopOf(at) <= m.loop {
		at++
	}
	ns := &set{n: s.n + 1}
	ns.Groups = s.Groups
	ns.Plain = make([]*subscriber, 0, len(s.Plain)+1)
	ns.Plain = append(append(append(ns.Plain, s.Plain[:at]...), m.ref), s.Plain[at:]...)
	if len(s.Plain) == 0 || s.ext == nil && s.loop == m.loop {
		ns.loop = m.loop
	} else {
		loops := make([]uint16, 0, len(ns.Plain))
		for i := range s.Plain {
			loops = append(loops, s.loopOf(i))
		}
		ns.ext = &extension{loops: slices.Insert(loops, at, m.loop)}
	}
	return ns, change{counted: true, altered: true, edge: len(s.Plain) == 0}
}

func (s *set) withQueue(m member) (*set, change) {
	ns := &set{ext: s.ext, loop: s.loop, n: s.n + 1}
	ns.Plain = s.Plain
	c := change{counted: true, altered: true, edge: true}
	ns.Groups = make([]group, len(s.Groups), len(s.Groups)+1)
	copy(ns.Groups, s.Groups)
	for i := range ns.Groups {
		g := &ns.Groups[i]
		if g.Name != m.queue {
			continue
		}
		c.edge = false
		fresh := group{Name: g.Name, Members: make([]*subscriber, 0, len(g.Members)+1)}
		for k, ref := range g.Members {
			w := g.weight(k)
			if ref == m.ref {
				if w == m.weight {
					return s, change{}
				}
				w, c.counted = m.weight, false
			}
			fresh.add(ref, w)
		}
		if c.counted {
			fresh.add(m.ref, m.weight)
		} else {
			ns.n--
		}
		*g = fresh
		return ns, c
	}
	g := group{Name: m.queue}
	g.add(m.ref, m.weight)
	ns.Groups = append(ns.Groups, g)
	return ns, c
}

// without returns a copy of a narrow set without m, or nil if no member is
// left.
func (s *set) without(m member) (*set, change) {
	if m.queue != "" {
		return s.withoutQueue(m)
	}
	at := slices.Index(s.Plain, m.ref)
	if at < 0 {
		return s, change{}
	}
	c := change{counted: true, altered: true, edge: len(s.Plain) == 1}
	if s.n == 1 {
		return nil, c
	}
	ns := &set{loop: s.loop, n: s.n - 1}
	ns.Groups = s.Groups
	if len(s.Plain) == 1 {
		return ns, c
	}
	ns.Plain = make([]*subscriber, 0, len(s.Plain)-1)
	ns.Plain = append(append(ns.Plain, s.Plain[:at]...), s.Plain[at+1:]...)
	if s.ext != nil {
		loops := make([]uint16, 0, len(ns.Plain))
		loops = append(append(loops, s.ext.loops[:at]...), s.ext.loops[at+1:]...)
		if loops[0] == loops[len(loops)-1] {
			ns.loop = loops[0]
		} else {
			ns.ext = &extension{loops: loops}
		}
	}
	return ns, c
}

func (s *set) withoutQueue(m member) (*set, change) {
	gi := slices.IndexFunc(s.Groups, func(g group) bool { return g.Name == m.queue })
	if gi < 0 {
		return s, change{}
	}
	g := &s.Groups[gi]
	at := slices.Index(g.Members, m.ref)
	if at < 0 {
		return s, change{}
	}
	c := change{counted: true, altered: true, edge: len(g.Members) == 1}
	if s.n == 1 {
		return nil, c
	}
	ns := &set{ext: s.ext, loop: s.loop, n: s.n - 1}
	ns.Plain = s.Plain
	if c.edge {
		if len(s.Groups) > 1 {
			ns.Groups = slices.Delete(slices.Clone(s.Groups), gi, gi+1)
		}
		return ns, c
	}
	ns.Groups = slices.Clone(s.Groups)
	fresh := group{Name: g.Name, Members: make([]*subscriber, 0, len(g.Members)-1)}
	for k, ref := range g.Members {
		if k != at {
			fresh.add(ref, g.weight(k))
		}
	}
	ns.Groups[gi] = fresh
	return ns, c
}

// appendPlain adds the plain members to m.
func (s *set) appendPlain(m *merger) {
	if w := s.wide(); w != nil {
		w.appendPlain(m)
		return
	}
	for i, ref := range s.Plain {
		m.add(ref, s.loopOf(i))
	}
}

// plainInto appends the plain members to dst, by loop.
func (s *set) plainInto(dst []*subscriber) []*subscriber {
	if w := s.wide(); w != nil {
		return w.plainInto(dst)
	}
	return append(dst, s.Plain...)
}

// numGroups returns roughly the number of groups that appendGroups will add.
func (s *set) numGroups() int {
	if w := s.wide(); w != nil {
		return int(w.groups.live.Load())
	}
	return len(s.Groups)
}

// appendGroups merges the queue groups into dst; index is as for Result.group.
func (s *set) appendGroups(dst *result, index map[string]int) {
	if w := s.wide(); w != nil {
		w.appendGroups(dst, index)
		return
	}
	for i := range s.Groups {
		g := &s.Groups[i]
		d := dst.group(g.Name, index)
		for k, ref := range g.Members {
			d.add(ref, g.weight(k))
		}
	}
}

// counts returns the number of plain and queue members.
func (s *set) counts() (plain, queue int) {
	if w := s.wide(); w != nil {
		return w.counts()
	}
	return len(s.Plain), int(s.n) - len(s.Plain)
}

// each calls f for every member until f returns false, and reports whether all
// were visited.
func (s *set) each(f func(queue string, ref *subscriber) bool) bool {
	if w := s.wide(); w != nil {
		return w.each(f)
	}
	for _, ref := range s.Plain {
		if !f("", ref) {
			return false
		}
	}
	for i := range s.Groups {
		for _, ref := range s.Groups[i].Members {
			if !f(s.Groups[i].Name, ref) {
				return false
			}
		}
	}
	return true
}
