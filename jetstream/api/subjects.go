package api

import (
	"slices"
	"strings"

	"peregrine/sublist"
)

// Subjects is an index of patterns with their owners. It finds out whether another pattern shares a
// subject with one of them. Its zero value is empty. It belongs to one goroutine. sublist matches
// messages.
type Subjects[O comparable] struct{ root subjectNode[O] }

// subjectNode is a node of a trie of tokens. `*` and `>` are children like others.
type subjectNode[O comparable] struct {
	next   map[string]*subjectNode[O]
	owners []O // of the pattern that ends here; one entry for each Insert
}

// Insert adds a pattern.
func (s *Subjects[O]) Insert(pattern string, owner O) {
	n := &s.root
	for token := range strings.SplitSeq(pattern, ".") {
		child := n.next[token]
		if child == nil {
			if n.next == nil {
				n.next = map[string]*subjectNode[O]{}
			}
			child = &subjectNode[O]{}
			n.next[token] = child
		}
		n = child
	}
	n.owners = append(n.owners, owner)
}

// Remove takes out what one Insert has added, if it is there.
func (s *Subjects[O]) Remove(pattern string, owner O) { s.root.remove(pattern, owner) }

func (n *subjectNode[O]) remove(rest string, owner O) {
	token, rest, more := strings.Cut(rest, ".")
	child := n.next[token]
	if child == nil {
		return
	}
	if more {
		child.remove(rest, owner)
	} else if i := slices.Index(child.owners, owner); i >= 0 {
		child.owners = slices.Delete(child.owners, i, i+1)
	}
	if len(child.owners) == 0 && len(child.next) == 0 {
		delete(n.next, token)
	}
}

// maxSubjectSteps bounds the nodes that one call visits. Only malicious patterns need more: many
// that begin with a wildcard, beside many that do not.
const maxSubjectSteps = 1 << 20

// Collides reports whether an owner other than except has a pattern that shares a subject with
// pattern. It also returns true if the search takes too many steps.
func (s *Subjects[O]) Collides(pattern string, except O) bool {
	q := subjectQuery[O]{except: except, steps: maxSubjectSteps}
	return q.collides(&s.root, pattern)
}

// Owners returns the owners of the patterns that share a subject with pattern, one entry for each pattern. ok is false if the search
// takes too many steps.
func (s *Subjects[O]) Owners(pattern string) (owners []O, ok bool) {
	q := subjectQuery[O]{steps: maxSubjectSteps, found: &owners}
	ok = !q.collides(&s.root, pattern)
	return owners, ok
}

// collider returns a function that tells whether a pattern shares a subject with one of
// some subjects. It stays quick when both are many.
func collider(subjects []string) func(pattern string) bool {
	if len(subjects) <= 16 {
		return func(pattern string) bool {
			return slices.ContainsFunc(subjects, func(s string) bool { return sublist.SubjectsCollide(s, pattern) })
		}
	}
	var index Subjects[int]
	for _, s := range subjects {
		index.Insert(s, 0)
	}
	q := subjectQuery[int]{except: -1, steps: 2 * maxSubjectSteps} // for all calls
	return func(pattern string) bool { return q.collides(&index.root, pattern) }
}

// firstOverlap returns the places of the first pattern that shares a subject with a later
// one, and of the first such; or -1 twice. with is -1 if there are too many to say.
func firstOverlap(patterns []string) (first, with int) {
	if len(patterns) < 2 {
		return -1, -1
	}
	var all Subjects[int]
	for i, p := range patterns {
		all.Insert(p, i)
	}
	q := subjectQuery[int]{steps: 2 * maxSubjectSteps} // for all together
	for i, p := range patterns {
		q.except = i
		if !q.collides(&all.root, p) {
			continue
		}
		j := slices.IndexFunc(patterns[i+1:], func(later string) bool { return sublist.SubjectsCollide(later, p) })
		if j < 0 {
			return i, -1
		}
		return i, i + 1 + j
	}
	return -1, -1
}

type subjectQuery[O comparable] struct {
	except O
	steps  int
	found  *[]O // if set, the search collects all owners instead of ending at the first
}

func (q *subjectQuery[O]) other(n *subjectNode[O]) bool {
	if n != nil && q.found != nil {
		*q.found = append(*q.found, n.owners...)
		return false
	}
	return n != nil && slices.ContainsFunc(n.owners, func(o O) bool { return o != q.except })
}

func (q *subjectQuery[O]) collides(n *subjectNode[O], rest string) bool {
	if q.steps--; q.steps < 0 {
		return true
	}
	token, rest, more := strings.Cut(rest, ".")
	if q.other(n.next[">"]) || (token == ">" && q.below(n)) {
		return true
	}
	if token != "*" {
		return q.step(n.next[token], rest, more) || q.step(n.next["*"], rest, more)
	}
	for key, child := range n.next {
		if key != ">" && q.step(child, rest, more) {
			return true
		}
	}
	return false
}

func (q *subjectQuery[O]) step(n *subjectNode[O], rest string, more bool) bool {
	if n == nil {
		return false
	}
	if more {
		return q.collides(n, rest)
	}
	return q.other(n)
}

// below reports whether a pattern of somebody else ends anywhere behind n.
func (q *subjectQuery[O]) below(n *subjectNode[O]) bool {
	if q.steps--; q.steps < 0 {
		return true
	}
	for _, child := range n.next {
		if q.other(child) || q.below(child) {
			return true
		}
	}
	return false
}
