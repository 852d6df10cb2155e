package sublist

// finder collects the sets that match a subject. Its slices begin in arrays of
// the struct, so an ordinary match does not allocate. The goroutine that
// matches owns it.
type finder struct {
	sets  []*set
	todo  []branch
	setsA [16]*set
	todoA [16]branch

	// For caches: the change counters of the tries that the search has visited,
	// with the value that each had before the visit.
	rootGen uint64
	gens    [prefixTokens]uint16
	stamps  [prefixTokens]uint64
}

// branch is a trie node that the search still has to visit. The tokens of the
// subject from byte at on have to match below it.
type branch struct {
	node *node
	at   int
}

func (f *finder) init() {
	f.sets, f.todo = f.setsA[:0], f.todoA[:0]
}

// release drops the references to the sets that a search has found.
func (f *finder) release() {
	clear(f.sets)
	f.sets = f.sets[:0]
}

// find collects every set that matches a published subject.
func (f *finder) find(l *list, subject string) {
	f.sets = f.sets[:0]
	if !matchable(subject) {
		return
	}
	hash := hashOf(subject)
	sh := l.literals(hash)
	sh.table.touch(hash)
	if w := l.wild.Load(); w != nil {
		f.walkAll(w, subject)
	}
	f.take(sh.find(hash, subject))
}

func (f *finder) take(e *entry) {
	if e == nil {
		return
	}
	if s := e.set.Load(); s != nil {
		f.sets = append(f.sets, s)
	}
}

// walkAll searches the tries that may have patterns for subject, which has no
// empty token, and stores the change counters of their prefixes. Most of its
// time is waiting for memory, so it starts loading all first cells before it
// uses any.
func (f *finder) walkAll(w *wilds, subject string) {
	var prefixes [prefixTokens]struct {
		hash  uint64
		shard *wildShard
		size  int
	}
	n := 0
	for at := 0; n < prefixTokens && at <= len(subject); n++ {
		p := &prefixes[n]
		p.size = tokenEnd(subject, at)
		p.hash = hashOf(subject[:p.size])
		p.shard = w.shard(p.hash)
		p.shard.table.touch(p.hash)
		at = p.size + 1
	}
	f.rootGen = w.rootGen.Load()
	f.walk(&w.root, &w.top, subject, 0)
	for i := range prefixes {
		if i >= n {
			// A subject with one token has one prefix, which is stored twice.
			f.gens[i], f.stamps[i] = f.gens[i-1], f.stamps[i-1]
			continue
		}
		p := &prefixes[i]
		f.gens[i] = generation(p.hash)
		f.stamps[i] = w.gens[f.gens[i]].Load()
		if top := p.shard.child(nil, subject[:p.size], p.hash); top != nil {
			f.walk(p.shard, top, subject, p.size+1)
		}
	}
}

// walk matches subject from byte at on against the trie below n. It keeps a
// list of branches instead of calling itself, because a subject may have more
// tokens than a stack should have frames.
func (f *finder) walk(s *wildShard, n *node, subject string, at int) {
	for {
		for n != nil && at <= len(subject) {
			f.take(n.rest.Load())
			end := tokenEnd(subject, at)
			if end == len(subject) {
				f.take(n.last.Load())
			} else if star := n.star.Load(); star != nil {
				f.todo = append(f.todo, branch{star, end + 1})
			}
			n = s.step(n, subject[at:end])
			at = end + 1
		}
		if n != nil {
			f.take(n.end.Load())
		}
		last := len(f.todo) - 1
		if last < 0 {
			return
		}
		n, at = f.todo[last].node, f.todo[last].at
		f.todo = f.todo[:last]
	}
}

// step returns the node that a literal token leads to from n, or nil.
func (s *wildShard) step(n *node, token string) *node {
	hints := n.hints.Load()
	if hints == 0 {
		return nil
	}
	hash := childHash(n.id, hashOf(token))
	if hints&hint(hash) == 0 {
		return nil
	}
	return s.child(n, token, hash)
}
