package sublist

// result is a Result without the type of its subscribers. Both have the same layout.
type result struct {
	Plain  []*subscriber
	Groups []group
}

// group is a Group without the type of its members. Both have the same layout.
type group struct {
	Name    string
	Members []*subscriber
	Weights []int32
	total   uint64
}

// weight returns the number of subscribers that member i represents.
func (g *group) weight(i int) int32 {
	if len(g.Weights) == 0 {
		return 1
	}
	return g.Weights[i]
}

// size returns the number of pointers in a result, including groups. A cache
// limits the sum of these numbers.
func (r *result) size() int {
	n := len(r.Plain)
	for i := range r.Groups {
		n += len(r.Groups[i].Members) + 9
	}
	return n
}

// add appends a member of the given weight, which is at least 1.
func (g *group) add(m *subscriber, weight int32) {
	if weight != 1 && len(g.Weights) == 0 {
		for range g.Members {
			g.Weights = append(g.Weights, 1)
		}
		g.total = uint64(len(g.Members))
	}
	if weight != 1 || len(g.Weights) > 0 {
		g.Weights = append(g.Weights, weight)
		g.total += uint64(weight)
	}
	g.Members = append(g.Members, m)
}

// manyGroups is the number of groups from which an index by name is faster than
// comparing all names.
const manyGroups = 16

// group returns the group with that name in r, and adds it if it is new. index,
// if not nil, has the position of each name. The memory of an earlier use of r is
// reused.
func (r *result) group(name string, index map[string]int) *group {
	if index != nil {
		if i, ok := index[name]; ok {
			return &r.Groups[i]
		}
	} else {
		for i := range r.Groups {
			if r.Groups[i].Name == name {
				return &r.Groups[i]
			}
		}
	}
	n := len(r.Groups)
	if index != nil {
		index[name] = n
	}
	if n == cap(r.Groups) {
		r.Groups = append(r.Groups, group{Name: name})
		return &r.Groups[n]
	}
	r.Groups = r.Groups[:n+1]
	g := &r.Groups[n]
	g.Name, g.Members, g.Weights, g.total = name, g.Members[:0], g.Weights[:0], 0
	return g
}

// merger builds results from sets. It reuses its temporary memory. The
// goroutine that matches owns it.
type merger struct {
	plain  []*subscriber
	loops  []uint16 // loop of each element of plain
	counts []int    // subscribers per loop, then the next position of each loop in the result
	sorted bool
}

// build fills dst with the subscribers of all sets. dst's slices are reused, so
// they must be the caller's own.
func (m *merger) build(dst *result, sets []*set) {
	m.plain, m.loops, m.sorted = m.plain[:0], m.loops[:0], true
	dst.Groups = dst.Groups[:0]
	names := 0
	if len(sets) == 1 {
		// A single set is in order already, so its subscribers are copied
		// directly.
		dst.Plain = sets[0].plainInto(dst.Plain[:0])
		names = sets[0].numGroups()
	} else {
		for _, s := range sets {
			s.appendPlain(m)
			names += s.numGroups()
		}
		m.placePlain(dst)
	}
	if names > 0 {
		var index map[string]int
		if names > manyGroups {
			index = make(map[string]int, names)
		}
		for _, s := range sets {
			s.appendGroups(dst, index)
		}
	}
	m.release()
}

// add adds one plain subscriber.
func (m *merger) add(sub *subscriber, loop uint16) {
	if n := len(m.loops); n > 0 && m.loops[n-1] > loop {
		m.sorted = false
	}
	m.plain = append(m.plain, sub)
	m.loops = append(m.loops, loop)
}

// placePlain moves the collected subscribers to dst, ordered by loop.
func (m *merger) placePlain(dst *result) {
	if cap(dst.Plain) < len(m.plain) {
		dst.Plain = make([]*subscriber, len(m.plain))
	}
	dst.Plain = dst.Plain[:len(m.plain)]
	if m.sorted {
		copy(dst.Plain, m.plain)
		return
	}
	m.counts = m.counts[:0]
	for _, l := range m.loops {
		for int(l)+1 >= len(m.counts) {
			m.counts = append(m.counts, 0)
		}
		m.counts[l+1]++
	}
	for l := 1; l < len(m.counts); l++ {
		m.counts[l] += m.counts[l-1]
	}
	for i, l := range m.loops {
		dst.Plain[m.counts[l]] = m.plain[i]
		m.counts[l]++
	}
}

// scratchMax bounds the memory that a merger keeps between builds, in
// subscribers.
const scratchMax = 1 << 14

// release drops the references to the collected subscribers, so that a merger
// does not keep closed connections in memory.
func (m *merger) release() {
	clear(m.plain)
	if cap(m.plain) > scratchMax {
		m.plain, m.loops = nil, nil
	}
}
