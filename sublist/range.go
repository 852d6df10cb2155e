package sublist

// each calls f for all subscriptions until f returns false.
func (l *list) each(f func(subject, queue string, sub *subscriber) bool) {
	l.entries(func(e *entry) bool {
		s := e.set.Load()
		return s == nil || s.each(func(queue string, sub *subscriber) bool {
			return f(e.subject, queue, sub)
		})
	})
}

// entries calls f for every subject subscribed to until f returns false.
func (l *list) entries(f func(*entry) bool) {
	for i := range l.lits {
		if !l.lits[i].table.each(f) {
			return
		}
	}
	w := l.wild.Load()
	if w == nil || !w.top.entries(f) || !w.root.entries(f) {
		return
	}
	for i := range w.shards {
		if !w.shards[i].entries(f) {
			return
		}
	}
}

// entries visits the patterns of every trie node in the shard: the nodes in the
// table, and the chains of `*` nodes below each.
func (s *wildShard) entries(f func(*entry) bool) bool {
	return s.table.each(func(n *node) bool { return n.entries(f) })
}

func (n *node) entries(f func(*entry) bool) bool {
	for ; n != nil; n = n.star.Load() {
		for _, e := range [...]*entry{n.end.Load(), n.last.Load(), n.rest.Load()} {
			if e != nil && !f(e) {
				return false
			}
		}
	}
	return true
}
