package sublist

import (
	"strings"
	"sync"
	"sync/atomic"
)

// prefixTokens is the number of leading literal tokens that determine the trie
// of a pattern and the counter for its changes. With two, changes of
// `_INBOX.<id>.*`, to which every client subscribes, do not outdate the results
// of other subjects.
const prefixTokens = 2

// generations is the number of change counters. Several prefixes share one;
// that only causes an unnecessary rebuild of a result now and then.
const generations = 512

// wilds holds the wildcard patterns of a list in tries, one per literal prefix.
// The pattern `a.b.*.c` is in the trie of "a.b", `a.*` in that of "a", and
// patterns that begin with a wildcard in that of the root. So a published subject
// needs three tries at most, and a change affects one.
type wilds struct {
	root   wildShard // patterns that start with a wildcard
	top    node      // their trie
	shards []wildShard
	// rootGen and gens count changes by prefix, after each change.
	rootGen atomic.Uint64
	gens    [generations]atomic.Uint64
}

// wildShard holds the tries of some prefixes. Its table contains the top node of
// each trie by its prefix, and every other node that follows a literal token by
// its parent and that token. So a node with 100,000 children is as cheap to
// change as one with two.
type wildShard struct {
	table table[node]
	mu    sync.Mutex // writers hold it
	ids   uint32     // id of the newest node
	_     [24]byte   // fills a cache line
}

// node is a place in a trie. The writer that holds the shard's lock sets its
// fields one at a time, each with a complete value. So a reader finds every
// pattern that is there during its whole search. A short token is stored in the
// node itself: a match compares one token per level, and following a pointer to
// each would take most of its time.
type node struct {
	parent *node                 // nil for the top of a trie
	star   atomic.Pointer[node]  // for patterns with `*` here and further tokens
	last   atomic.Pointer[entry] // the pattern that ends with `*` here
	rest   atomic.Pointer[entry] // the pattern that ends with `>` here
	end    atomic.Pointer[entry] // the pattern that ends at this node

	// hints has a bit for each child in the table. The bit is set before the
	// child is linked, so a clear bit saves the search. Bits stay set until the
	// last child has gone.
	hints atomic.Uint32
	id    uint32 // identifies the node in the hashes of its children
	kids  int32  // number of children in the table; only for writers

	// These fields hold the token between parent and this node; for a top node,
	// the prefix.
	size  uint32
	short [shortToken]byte
	long  *string // replaces short if size is larger than shortToken
}

// shortToken has room for two tokens such as `_INBOX` and the id of a client.
const shortToken = 32

func newNode(parent *node, id uint32, token string) *node {
	n := &node{parent: parent, id: id, size: uint32(len(token))}
	if len(token) <= shortToken {
		copy(n.short[:], token)
	} else {
		token = strings.Clone(token)
		n.long = &token
	}
	return n
}

func (n *node) token() string {
	if n.size <= shortToken {
		return view(n.short[:n.size])
	}
	return *n.long
}

// bare reports whether n has neither patterns nor children. The caller holds
// the shard's lock.
func (n *node) bare() bool {
	return n.kids == 0 && n.star.Load() == nil && n.last.Load() == nil &&
		n.rest.Load() == nil && n.end.Load() == nil
}

// key returns the hash of n in the table.
func (n *node) key() uint64 {
	hash := hashOf(n.token())
	if n.parent != nil {
		hash = childHash(n.parent.id, hash)
	}
	return hash
}

// hint returns the bit of a child in its parent's hints.
func hint(hash uint64) uint32 { return 1 << (hash >> 40 & 31) }

func newWilds(shards int) *wilds {
	return &wilds{shards: make([]wildShard, shards)}
}

func (w *wilds) shard(hash uint64) *wildShard {
	return &w.shards[(hash>>48)&uint64(len(w.shards)-1)]
}

// generation returns the number of the change counter for the prefix with this
// hash.
func generation(hash uint64) uint16 { return uint16(hash>>32) % generations }

// A patternPosition locates a pattern: its shard, the change counter of its
// prefix, and the prefix.
type patternPosition struct {
	shard  *wildShard
	gen    *atomic.Uint64
	prefix string
	hash   uint64
}

func (w *wilds) locate(pattern string, sh shape) patternPosition {
	if sh.literals == 0 {
		return patternPosition{shard: &w.root, gen: &w.rootGen}
	}
	prefix := pattern[:sh.prefix]
	hash := hashOf(prefix)
	return patternPosition{w.shard(hash), &w.gens[generation(hash)], prefix, hash}
}

// child returns the child of parent for a literal token, or nil.
func (s *wildShard) child(parent *node, token string, hash uint64) *node {
	cells := s.table.candidates(hash)
	if cells == nil {
		return nil
	}
	mask := uint64(len(cells) - 1)
	for i := hash & mask; ; i = (i + 1) & mask {
		switch cells[i].hash.Load() {
		case hash:
			if n := cells[i].ptr.Load(); n != nil && n.parent == parent && n.token() == token {
				return n
			}
		case cellEmpty:
			return nil
		}
	}
}

// grow returns the child for a literal token, and creates it if necessary. The
// caller holds mu.
func (s *wildShard) grow(parent *node, token string, hash uint64) *node {
	n := s.child(parent, token, hash)
	if n == nil {
		n = s.node(parent, token)
		if parent != nil {
			parent.kids++
			parent.hints.Or(hint(hash))
		}
		s.table.insert(hash, n)
	}
	return n
}

func (s *wildShard) node(parent *node, token string) *node {
	s.ids++
	return newNode(parent, s.ids, token)
}

// descend follows a pattern to the node field that holds its entry. With grow
// it creates missing nodes; without, it returns nil if a node is missing.
func (w *wilds) descend(p patternPosition, pattern string, grow bool) (*node, *atomic.Pointer[entry]) {
	n, at := &w.top, 0
	if p.prefix != "" {
		at = len(p.prefix) + 1
		if grow {
			n = p.shard.grow(nil, p.prefix, p.hash)
		} else {
			n = p.shard.child(nil, p.prefix, p.hash)
		}
	}
	for n != nil {
		end := tokenEnd(pattern, at)
		token, final := pattern[at:end], end == len(pattern)
		switch {
		case isFull(token):
			return n, &n.rest
		case isPartial(token) && final:
			return n, &n.last
		case isPartial(token):
			next := n.star.Load()
			if next == nil && grow {
				next = p.shard.node(n, "*")
				n.star.Store(next)
			}
			n = next
		default:
			hash := childHash(n.id, hashOf(token))
			if grow {
				n = p.shard.grow(n, token, hash)
			} else {
				n = p.shard.child(n, token, hash)
			}
			if final && n != nil {
				return n, &n.end
			}
		}
		at = end + 1
	}
	return nil, nil
}

// insert adds m to a pattern and reports whether it was not there before. It
// changes the prefix's counter before those of l, so a cache needs to compare only
// l.changes.
func (w *wilds) insert(pattern string, sh shape, m member, l *list) bool {
	p := w.locate(pattern, sh)
	p.shard.mu.Lock()
	defer p.shard.mu.Unlock()
	_, field := w.descend(p, pattern, true)
	e := field.Load()
	var c change
	if e == nil {
		e, c = newEntry(pattern, m)
		field.Store(e)
	} else {
		c = e.add(m)
	}
	if c.counted {
		l.changes.tally(pattern[0]).inserts.Add(1)
	}
	if c.altered {
		p.gen.Add(1)
		l.wildGen.Add(1)
		l.changes.addPattern(pattern)
	}
	return c.counted
}

// remove removes m from a pattern and reports whether it was there.
func (w *wilds) remove(pattern string, sh shape, m member, l *list) bool {
	p := w.locate(pattern, sh)
	p.shard.mu.Lock()
	defer p.shard.mu.Unlock()
	n, field := w.descend(p, pattern, false)
	if n == nil {
		return false
	}
	e := field.Load()
	if e == nil {
		return false
	}
	c := e.drop(m)
	if c.counted {
		l.changes.tally(pattern[0]).removes.Add(1)
	}
	if c.empty {
		field.Store(nil)
		w.prune(p.shard, n)
	}
	if c.altered {
		p.gen.Add(1)
		l.wildGen.Add(1)
		l.changes.addPattern(pattern)
	}
	return c.counted
}

func (w *wilds) has(pattern string, sh shape) bool {
	p := w.locate(pattern, sh)
	p.shard.mu.Lock()
	defer p.shard.mu.Unlock()
	n, field := w.descend(p, pattern, false)
	return n != nil && field.Load() != nil
}

// prune removes n and its ancestors as long as they have neither patterns nor
// children.
func (w *wilds) prune(s *wildShard, n *node) {
	for n != &w.top && n.bare() {
		parent := n.parent
		if parent != nil && parent.star.Load() == n {
			parent.star.Store(nil)
		} else {
			s.table.remove(n.key(), n)
			if parent != nil {
				if parent.kids--; parent.kids == 0 {
					parent.hints.Store(0)
				}
			}
		}
		if parent == nil {
			return
		}
		n = parent
	}
}
