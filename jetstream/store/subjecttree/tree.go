package subjecttree

import "peregrine/jetstream/store/internal/subjectindex"

// A Tree maps subjects to values of type V. The zero value is empty.
type Tree[V any] struct {
	index *subjectindex.Index[*leaf[V]] // nil: empty
}

// leaf is one subject and its value.
type leaf[V any] struct {
	subject string
	value   V
}

// Len returns the number of subjects.
func (t *Tree[V]) Len() int {
	if t.index == nil {
		return 0
	}
	return t.index.Len()
}

// Clear removes all subjects.
func (t *Tree[V]) Clear() { t.index = nil }

// Find returns the value of subject, or nil if the subject is not in the tree. It
// does not allocate.
func (t *Tree[V]) Find(subject []byte) *V {
	if t.index == nil {
		return nil
	}
	return valueOf(t.index.Find(subject))
}

// FindString is Find for a string.
func (t *Tree[V]) FindString(subject string) *V {
	if t.index == nil {
		return nil
	}
	return valueOf(t.index.FindString(subject))
}

func valueOf[V any](l **leaf[V]) *V {
	if l == nil {
		return nil
	}
	return &(*l).value
}

// Insert returns the value of subject, and the tree's own copy of the subject,
// which is shared and immutable. If the subject is new, the value is zero.
// subject is borrowed.
func (t *Tree[V]) Insert(subject []byte) (key string, value *V) {
	if t.index == nil {
		t.index = &subjectindex.Index[*leaf[V]]{}
	}
	l := t.index.Insert(subject)
	if *l == nil {
		*l = &leaf[V]{subject: string(subject)}
	}
	return (*l).subject, &(*l).value
}

// Delete removes subject. It returns false if the subject was not in the tree.
func (t *Tree[V]) Delete(subject string) bool { return t.index != nil && t.index.Delete(subject) }

// Walk calls visit for all subjects in order until visit returns false. visit
// must not change the tree.
func (t *Tree[V]) Walk(visit func(subject string, value *V) bool) {
	if t.index != nil {
		t.index.Walk(func(_ string, l **leaf[V]) bool { return visit((*l).subject, &(*l).value) })
	}
}

// Covers reports that a pattern matches all subjects of the tree. It looks only at their
// common prefix, so it may return false for a pattern with `*` that matches all of them.
func (t *Tree[V]) Covers(pattern string) bool { return t.index == nil || t.index.Covers(pattern) }

// Match calls visit for the matching subjects in order until visit returns
// false, and reports whether all of them were visited. visit must not change
// the tree. An empty pattern matches the empty subject.
//
// Deprecated: Use Search, which can limit the cost.
func (t *Tree[V]) Match(pattern string, visit func(subject string, value *V) bool) bool {
	return t.Search(pattern, func() bool { return true }, visit)
}

// Search is Match for a caller that limits the cost. It calls step before each node and subject that it
// looks at, also before those that lead to no match, and ends when step returns false.
func (t *Tree[V]) Search(pattern string, step func() bool, visit func(subject string, value *V) bool) bool {
	return t.index == nil || t.index.Search(pattern, step, func(_ string, l **leaf[V]) bool { return visit((*l).subject, &(*l).value) })
}

// Matches reports whether a literal subject matches a pattern.
func Matches(pattern, subject string) bool { return subjectindex.Matches(pattern, subject) }

// IsLiteral reports whether a pattern has no wildcard token.
func IsLiteral(pattern string) bool { return subjectindex.IsLiteral(pattern) }
