package subjecttree

// matcher stores how far a pattern has matched the beginning of a subject.
// Tokens of pattern and subject correspond one to one, so a single position is
// enough and the matcher never goes back.
type matcher struct {
	pattern string
	at      int  // position of the next byte in the pattern
	inStar  bool // inside a token that matches `*`; at is after the `*`
	full    bool // inside the tokens that match `>`: everything matches
}

// tokenIs reports whether the token at m.at consists of the single byte c.
func (m *matcher) tokenIs(c byte) bool {
	p, i := m.pattern, m.at
	return i < len(p) && p[i] == c && (i == 0 || p[i-1] == '.') &&
		(i+1 == len(p) || (c == '*' && p[i+1] == '.'))
}

// step matches the next byte of the subject. It returns false if no subject
// that continues like this can match.
func (m *matcher) step(c byte) bool {
	switch {
	case m.full:
		return true
	case m.inStar && c != '.':
		return true
	case m.inStar:
		m.inStar = false
	case m.tokenIs('>'):
		m.full = true
		return true
	case m.tokenIs('*'):
		if c == '.' {
			return false // an empty token
		}
		m.at++
		m.inStar = true
		return true
	}
	if m.at == len(m.pattern) || m.pattern[m.at] != c {
		return false
	}
	m.at++
	return true
}

func (m *matcher) steps(s string) bool {
	for i := range len(s) {
		if m.full {
			return true
		}
		if !m.step(s[i]) {
			return false
		}
	}
	return true
}

// matched reports whether a subject that ends here matches.
func (m *matcher) matched() bool { return m.full || m.at == len(m.pattern) }

// only returns the next byte of the subject if the pattern allows only one.
func (m *matcher) only() (byte, bool) {
	if m.full || m.inStar || m.tokenIs('*') || m.tokenIs('>') || m.at == len(m.pattern) {
		return 0, false
	}
	return m.pattern[m.at], true
}

// Matches reports whether a literal subject matches a pattern.
func Matches(pattern, subject string) bool {
	if p, s := len(pattern)-1, len(subject)-1; p >= 0 && s >= 0 && pattern[p] != subject[s] && pattern[p] != '*' && pattern[p] != '>' {
		return false
	}
	m := matcher{pattern: pattern}
	return m.steps(subject) && m.matched()
}

// Covers reports that a pattern matches all subjects of the tree. It looks only at their
// common prefix, so it may return false for a pattern with `*` that matches all of them.
func (t *Tree[V]) Covers(pattern string) bool {
	if t.root == nil {
		return true
	}
	if l, ok := t.root.(*leaf[V]); ok {
		return Matches(pattern, l.subject)
	}
	m, in := matcher{pattern: pattern}, t.root.inner()
	return m.steps(in.prefix) && (m.full || !m.inStar && m.tokenIs('>') && in.end == nil)
}

// Match calls visit for the matching subjects in order until visit returns
// false, and reports whether all of them were visited. visit must not change
// the tree. An empty pattern matches the empty subject.
//
// Deprecated: Use Search, which can limit the cost.
func (t *Tree[V]) Match(pattern string, visit func(subject string, value *V) bool) bool {
	return t.Search(pattern, always, visit)
}

// Search is Match for a caller that limits the cost. It calls step before each node, also
// before those that lead to no match, and ends when step returns false.
func (t *Tree[V]) Search(pattern string, step func() bool, visit func(subject string, value *V) bool) bool {
	w := walker[V]{step, visit}
	return t.root == nil || w.match(t.root, matcher{pattern: pattern}, 0)
}

func always() bool { return true }

// walker holds the functions of a search. Its methods return false when the search ends early.
type walker[V any] struct {
	step  func() bool
	visit func(string, *V) bool
}

// walk visits all subjects below n.
func (w *walker[V]) walk(n node[V]) bool {
	if !w.step() {
		return false
	}
	if l, ok := n.(*leaf[V]); ok {
		return w.visit(l.subject, &l.value)
	}
	if l := n.inner().end; l != nil && !w.visit(l.subject, &l.value) {
		return false
	}
	for _, child, at := n.next(0); child != nil; _, child, at = n.next(at) {
		if !w.walk(child) {
			return false
		}
	}
	return true
}

// match visits the matching subjects below n. m has already matched the depth
// bytes of the path to n.
func (w *walker[V]) match(n node[V], m matcher, depth int) bool {
	if m.full {
		return w.walk(n)
	}
	if !w.step() {
		return false
	}
	if l, ok := n.(*leaf[V]); ok {
		return !m.steps(l.subject[depth:]) || !m.matched() || w.visit(l.subject, &l.value)
	}
	in := n.inner()
	if !m.steps(in.prefix) {
		return true
	}
	depth += len(in.prefix)
	if in.end != nil && m.matched() && !w.visit(in.end.subject, &in.end.value) {
		return false
	}
	if c, certain := m.only(); certain {
		slot := n.child(c)
		return slot == nil || !m.step(c) || w.match(*slot, m, depth+1)
	}
	for c, child, at := n.next(0); child != nil; c, child, at = n.next(at) {
		if below := m; below.step(c) && !w.match(child, below, depth+1) {
			return false
		}
	}
	return true
}
