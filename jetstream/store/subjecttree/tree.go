package subjecttree

import (
	"strings"
	"unsafe"
)

// A Tree maps subjects to values of type V. The zero value is empty.
type Tree[V any] struct {
	root node[V]
	size int
}

// leaf is one subject and its value.
type leaf[V any] struct {
	subject string
	value   V
}

// Len returns the number of subjects.
func (t *Tree[V]) Len() int { return t.size }

// Clear removes all subjects.
func (t *Tree[V]) Clear() { t.root, t.size = nil, 0 }

// Find returns the value of subject, or nil if the subject is not in the tree. It
// does not allocate.
func (t *Tree[V]) Find(subject []byte) *V {
	return t.FindString(view(subject))
}

// FindString is Find for a string.
func (t *Tree[V]) FindString(subject string) *V {
	if l := t.find(subject); l != nil {
		return &l.value
	}
	return nil
}

// view returns b as a string without copying it, for a look-up that does not
// keep the string.
func view(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

func (t *Tree[V]) find(subject string) *leaf[V] {
	at, n := 0, t.root
	for n != nil {
		if l, ok := n.(*leaf[V]); ok {
			if l.subject == subject {
				return l
			}
			return nil
		}
		in := n.inner()
		rest := subject[at:]
		if len(rest) < len(in.prefix) || rest[:len(in.prefix)] != in.prefix {
			return nil
		}
		at += len(in.prefix)
		if at == len(subject) {
			return in.end
		}
		slot := n.child(subject[at])
		if slot == nil {
			return nil
		}
		n = *slot
		at++
	}
	return nil
}

// Insert returns the value of subject, and the tree's own copy of the subject,
// which is shared and immutable. If the subject is new, the value is zero.
// subject is borrowed.
func (t *Tree[V]) Insert(subject []byte) (key string, value *V) {
	if l := t.find(view(subject)); l != nil {
		return l.subject, &l.value
	}
	l := &leaf[V]{subject: string(subject)}
	t.insert(l)
	t.size++
	return l.subject, &l.value
}

// insert adds a leaf whose subject is not in the tree.
func (t *Tree[V]) insert(l *leaf[V]) {
	slot, at := &t.root, 0
	for {
		if *slot == nil {
			*slot = l
			return
		}
		if other, ok := (*slot).(*leaf[V]); ok {
			*slot = fork(other, l, at)
			return
		}
		in := (*slot).inner()
		rest := l.subject[at:]
		same := common(in.prefix, rest)
		if same < len(in.prefix) {
			*slot = splitPrefix(*slot, same, l, at)
			return
		}
		at += same
		if at == len(l.subject) {
			in.end = l
			return
		}
		c := l.subject[at]
		next := (*slot).child(c)
		if next == nil {
			*slot = (*slot).add(c, l)
			return
		}
		slot = next
		at++
	}
}

// fork returns a node for two leaves whose subjects are equal up to at.
func fork[V any](a, b *leaf[V], at int) node[V] {
	same := common(a.subject[at:], b.subject[at:])
	n := &node4[V]{head: head[V]{prefix: b.subject[at : at+same]}}
	return hang(hang[V](n, a, at+same), b, at+same)
}

// hang adds a leaf to a node. The path of the node consists of the first at
// bytes of the leaf's subject.
func hang[V any](n node[V], l *leaf[V], at int) node[V] {
	if at == len(l.subject) {
		n.inner().end = l
		return n
	}
	return n.add(l.subject[at], l)
}

// splitPrefix splits a node after the first same bytes of its prefix, to make
// room for l.
func splitPrefix[V any](n node[V], same int, l *leaf[V], at int) node[V] {
	in := n.inner()
	top := &node4[V]{head: head[V]{prefix: in.prefix[:same]}}
	c := in.prefix[same]
	in.prefix = in.prefix[same+1:]
	return hang(top.add(c, n), l, at+same)
}

func common(a, b string) int {
	n := min(len(a), len(b))
	for i := range n {
		if a[i] != b[i] {
			return i
		}
	}
	return n
}

// Delete removes subject. It returns false if the subject was not in the tree.
func (t *Tree[V]) Delete(subject string) bool {
	if t.find(subject) == nil {
		return false
	}
	t.size--
	var above *node[V]
	var way byte // byte that leads from above to slot
	slot, at := &t.root, 0
	for {
		if _, ok := (*slot).(*leaf[V]); ok {
			break
		}
		in := (*slot).inner()
		at += len(in.prefix)
		if at == len(subject) {
			in.end = nil
			*slot = tidy(*slot)
			return true
		}
		above, way = slot, subject[at]
		slot = (*slot).child(subject[at])
		at++
	}
	if above == nil {
		t.root = nil
		return true
	}
	*above = tidy((*above).remove(way))
	return true
}

// tidy replaces an inner node that leads to a single child or leaf by that
// child or leaf.
func tidy[V any](n node[V]) node[V] {
	in := n.inner()
	switch {
	case in.count == 0:
		return in.end
	case in.count == 1 && in.end == nil:
		c, only, _ := n.next(0)
		if below := only.inner(); below != nil {
			below.prefix = in.prefix + string([]byte{c}) + below.prefix
		}
		return only
	}
	return n
}

// Walk calls visit for all subjects in order until visit returns false. visit
// must not change the tree.
func (t *Tree[V]) Walk(visit func(subject string, value *V) bool) {
	if t.root != nil {
		w := walker[V]{always, visit}
		w.walk(t.root)
	}
}

// IsLiteral reports whether a pattern has no wildcard token.
func IsLiteral(pattern string) bool {
	if strings.IndexByte(pattern, '*') < 0 && strings.IndexByte(pattern, '>') < 0 {
		return true
	}
	for token := range strings.SplitSeq(pattern, ".") {
		if token == "*" || token == ">" {
			return false
		}
	}
	return true
}
