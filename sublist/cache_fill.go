package sublist

// source is the rest of a line: the subject and the state from which the result was
// made.
type source struct {
	// The literal part of the state: the entry and its set, or, if there was no
	// entry, the value of the shard's counter births.
	lit    *entry
	set    *set
	births uint64

	// wildGen is the value of the list's counter of wildcard changes.
	wildGen uint64
	hash    uint64

	// The wide part of the set, if there is one, and its version.
	wide   *wide
	wideAt uint64

	// These counters are compared when wildGen has changed. They show whether
	// the change concerns this subject.
	rootGen uint64
	stamps  [prefixTokens]uint64
	gens    [prefixTokens]uint16
	wild    bool // the list had wildcards

	cost int32
	text [inlineText]byte
	long []byte // the subject, if it does not fit into text
}

// sources are those of neighbouring lines. A loop allocates them one by one, because it has
// no time to allocate, in one turn, all that a cache needs. With a pointer to an array, the check for nil would read
// another line of the processor's cache.
type sources []source

const sourcesEach = 64

func newSources() sources { return written(make([]source, sourcesEach)) }

// source returns the source of a line that is or was in use.
func (c *cache) source(i int) *source { return &c.sources[i/sourcesEach][i%sourcesEach] }

// subject returns the subject, which has size bytes. It is valid until the line changes.
func (e *source) subject(size int) string {
	if size <= inlineText {
		return view(e.text[:size])
	}
	return view(e.long)
}

// hasMiddle compares the bytes of s that its key leaves out. s has the length of the subject of line i, which exceeds keySize.
func (c *cache) hasMiddle(i int, s []byte) bool {
	e := c.source(i)
	n := len(s)
	if n > inlineText {
		return string(e.long) == string(s)
	}
	text, at := e.text[:], min(24, n-24)
	front := (word(text, at) ^ word(s, at)) | (word(text, at+8) ^ word(s, at+8))
	back := (word(text, n-24) ^ word(s, n-24)) | (word(text, n-16) ^ word(s, n-16))
	return front|back == 0
}

// fresh reports whether the line's result is still right. size is the length of the
// subject.
func (e *source) fresh(l *list, size int) bool {
	if total := l.wildGen.Load(); total != e.wildGen && !e.wildFresh(l, total) {
		return false
	}
	if e.lit != nil {
		return e.lit.set.Load() == e.set && (e.wide == nil || e.wide.version.Load() == e.wideAt)
	}
	sh := l.literals(e.hash)
	births := sh.births.Load()
	if births == e.births {
		return true
	}
	if sh.find(e.hash, e.subject(size)) != nil {
		return false
	}
	e.births = births
	return true
}

// wildFresh reports whether none of the wildcard changes up to total concerns a
// prefix of the line's subject. If so, it stores total.
func (e *source) wildFresh(l *list, total uint64) bool {
	w := l.wild.Load()
	if w == nil || !e.wild || w.rootGen.Load() != e.rootGen {
		return false
	}
	for i, g := range e.gens {
		if w.gens[g].Load() != e.stamps[i] {
			return false
		}
	}
	e.wildGen = total
	return true
}

// miss finds the receivers for a subject that is not cached, and stores them in
// a line.
func (c *cache) miss(l *list, subject []byte, tag uint64, k *key, scratch *result) *result {
	s := view(subject)
	if !matchable(s) {
		return &c.none
	}
	if len(s) > longestKey {
		return c.unkept(l, s, scratch)
	}
	if scratch != nil {
		if res := c.ofStem(l, s); res != nil {
			c.window.matches++ // neither a hit nor a miss of the lines
			return res
		}
	}
	if scratch != nil && !c.worth(tag) {
		return c.unkept(l, s, scratch)
	}
	i := c.claim(tag)
	c.tags[i] = tag
	c.used++
	if at := &c.sources[i/sourcesEach]; *at == nil {
		*at = newSources()
	}
	e := &c.lines[i]
	src := c.source(i)
	e.list = l
	e.key = *k
	e.size = int16(len(s))
	e.note = 0
	e.warm = false
	src.hash = hashOf(s)
	if len(s) <= inlineText {
		copy(src.text[:], s)
	} else {
		src.long = append(src.long[:0], s...)
	}
	return c.fill(i, l, s, scratch, scratch == nil)
}

// refill renews line i, whose result is missing or outdated. A line with an
// outdated result starts again like a new one, because it is not worth storing a
// result for a subject whose interest changes all the time.
func (c *cache) refill(i int, l *list, scratch *result) *result {
	e := &c.lines[i]
	src := c.source(i)
	own := scratch == nil || e.res == nil
	c.pointers -= int(src.cost)
	src.cost = 0
	e.res = nil
	return c.fill(i, l, src.subject(int(e.size)), scratch, own)
}

// fill finds the receivers for s, the subject of line i, and stores the state from which
// the result was made. It reads each counter before the data that the counter protects.
// If sets have to be merged, own asks for a result that belongs to the cache; otherwise
// the result is made in scratch.
func (c *cache) fill(i int, l *list, s string, scratch *result, own bool) *result {
	f := &c.finder
	e := c.source(i)
	if f.sets == nil {
		f.init()
	}
	f.sets = f.sets[:0]
	hash := e.hash
	sh := l.literals(hash)
	sh.table.touch(hash)

	c.lines[i].seen = l.changes.of(s[0]).Load()
	e.wildGen = l.wildGen.Load()
	w := l.wild.Load()
	if e.wild = w != nil; e.wild {
		f.walkAll(w, s)
		e.rootGen = f.rootGen
		e.gens = f.gens
		e.stamps = f.stamps
	}

	e.births = sh.births.Load()
	e.lit = sh.find(hash, s)
	e.set = nil
	e.wide = nil
	if e.lit != nil {
		if e.set = e.lit.set.Load(); e.set == nil {
			e.lit = nil // the entry was removed meanwhile; births shows when there is a new one
		} else {
			f.sets = append(f.sets, e.set)
			if e.set.wide() != nil {
				e.wide = e.set.wide()
				e.wideAt = e.wide.version.Load()
			}
		}
	}
	res := c.result(i, scratch, own)
	f.release()
	return res
}

// result makes the result of line i from the sets that were found. A single set's own
// result is shared.
func (c *cache) result(i int, scratch *result, own bool) *result {
	sets := c.finder.sets
	e := &c.lines[i]
	if len(sets) == 0 {
		e.res = &c.none
		return e.res
	}
	if len(sets) == 1 && sets[0].wide() == nil {
		e.res = &sets[0].result
		return e.res
	}
	if !own {
		c.merger.build(scratch, sets)
		return scratch
	}
	res := new(result)
	c.merger.build(res, sets)
	e.res = res
	cost := min(res.size(), 1<<30)
	c.source(i).cost = int32(cost)
	c.pointers += cost
	c.shed(i)
	return res
}

// unkept finds the receivers for a subject without storing them.
func (c *cache) unkept(l *list, s string, scratch *result) *result {
	f := &c.finder
	if f.sets == nil {
		f.init()
	}
	f.find(l, s)
	switch {
	case len(f.sets) == 0:
		return &c.none
	case len(f.sets) == 1 && f.sets[0].wide() == nil:
		res := &f.sets[0].result
		f.release()
		return res
	case scratch == nil:
		scratch = new(result)
	}
	c.merger.build(scratch, f.sets)
	f.release()
	return scratch
}
