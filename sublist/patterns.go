package sublist

import (
	"slices"
	"strings"
)

// Patterns is an index of valid subjects, with or without wildcards, that are numbered from 0 in the order of Add. A search visits
// only the patterns that share its path, so unrelated patterns cost nothing. The zero value is empty. Any goroutine may search, but
// Add must not be called after the index is shared.
type Patterns struct {
	root patternNode
	n    int
}

// patternNode stands for the patterns that begin with the tokens on the path to it.
type patternNode struct {
	token    string
	literals []*patternNode
	byToken  map[string]*patternNode // the literals, if there are more than fewLiterals
	partial  *patternNode
	full     *patternNode
	numbers  []int // of the patterns that end here, ascending
}

// fewLiterals is the number of tokens up to which a scan is faster than a map.
const fewLiterals = 8

// Len returns the number of patterns.
func (p *Patterns) Len() int { return p.n }

// Add gives pattern the next number. A pattern may be added more than once.
func (p *Patterns) Add(pattern string) {
	node := &p.root
	for token := range strings.SplitSeq(pattern, ".") {
		next := node.child(token)
		if next == nil {
			next = node.addChild(token)
		}
		node = next
	}
	node.numbers = append(node.numbers, p.n)
	p.n++
}

// Index returns the lowest number of exactly this pattern, or -1.
func (p *Patterns) Index(pattern string) int {
	node := &p.root
	for token := range strings.SplitSeq(pattern, ".") {
		if node = node.child(token); node == nil {
			return -1
		}
	}
	return node.lowest()
}

// FirstCovering returns the lowest number of a pattern for which SubsetMatch(subject, pattern) holds, or -1.
func FirstCovering[S Text](p *Patterns, subject S) int { return p.root.covering(view(subject), false) }

// FirstMatching is FirstCovering for the subject of a message, in which wildcards are ordinary tokens.
func FirstMatching(p *Patterns, subject string) int { return p.root.covering(subject, true) }

// AppendColliding appends the numbers of the patterns for which SubjectsCollide(subject, pattern) holds, in ascending order.
func (p *Patterns) AppendColliding(dst []int, subject string) []int {
	all := dst
	p.root.colliding(subject, func(numbers []int) bool {
		all = append(all, numbers...)
		return true
	})
	slices.Sort(all[len(dst):])
	return all
}

// Collides reports whether AppendColliding would append a number. It stops at the first one.
func (p *Patterns) Collides(subject string) bool {
	return !p.root.colliding(subject, func(numbers []int) bool { return len(numbers) == 0 })
}

func (n *patternNode) child(token string) *patternNode {
	switch {
	case isPartial(token):
		return n.partial
	case isFull(token):
		return n.full
	case n.byToken != nil:
		return n.byToken[token]
	}
	for _, c := range n.literals {
		if c.token == token {
			return c
		}
	}
	return nil
}

func (n *patternNode) addChild(token string) *patternNode {
	c := &patternNode{token: token}
	switch {
	case isPartial(token):
		n.partial = c
	case isFull(token):
		n.full = c
	default:
		n.literals = append(n.literals, c)
		if len(n.literals) > fewLiterals {
			if n.byToken == nil {
				n.byToken = make(map[string]*patternNode)
			}
			for _, literal := range n.literals[len(n.byToken):] {
				n.byToken[literal.token] = literal
			}
		}
	}
	return c
}

// lowest returns the lowest number of a pattern that ends at n, or -1. n may be nil.
func (n *patternNode) lowest() int {
	if n == nil || len(n.numbers) == 0 {
		return -1
	}
	return n.numbers[0]
}

// covering is FirstCovering for the tokens after n. Its minimum is unsigned, so that -1 loses against every number.
func (n *patternNode) covering(rest string, literal bool) int {
	best := uint(n.full.lowest())
	end := tokenEnd(rest, 0)
	token := rest[:end]
	if token == "" || (isFull(token) && !literal) {
		return int(best)
	}
	candidates := [2]*patternNode{n.partial}
	if !isPartial(token) && !isFull(token) {
		candidates[1] = n.child(token)
	}
	for _, c := range candidates {
		switch {
		case c == nil:
		case end == len(rest):
			best = min(best, uint(c.lowest()))
		default:
			best = min(best, uint(c.covering(rest[end+1:], literal)))
		}
	}
	return int(best)
}

// colliding passes the numbers of the colliding patterns after n to found, until that returns false. Then it returns false too.
func (n *patternNode) colliding(rest string, found func(numbers []int) bool) bool {
	token, after, more := strings.Cut(rest, ".")
	if token == "" {
		return true
	}
	if n.full != nil && !found(n.full.numbers) {
		return false
	}
	visit := func(c *patternNode) bool {
		switch {
		case c == nil:
			return true
		case isFull(token):
			return found(c.numbers) && c.colliding(token, found)
		case more:
			return c.colliding(after, found)
		}
		return found(c.numbers)
	}
	if !visit(n.partial) {
		return false
	}
	if !isPartial(token) && !isFull(token) {
		return visit(n.child(token))
	}
	for _, c := range n.literals {
		if !visit(c) {
			return false
		}
	}
	return true
}
