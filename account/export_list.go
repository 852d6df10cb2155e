package account

import "peregrine/sublist"

// ExportList holds the exports of one kind, and finds them by subject. E is a pointer. The zero value is empty.
type ExportList[E any] struct {
	all   []E
	index sublist.Patterns // of their subjects
}

// Add appends an export.
func (l *ExportList[E]) Add(subject string, x E) {
	l.all = append(l.all, x)
	l.index.Add(subject)
}

// Find returns the first export that covers subject, or nil. An export of exactly that subject comes first.
func (l *ExportList[E]) Find(subject string) (x E) {
	i := l.index.Index(subject)
	if i < 0 {
		i = sublist.FirstCovering(&l.index, subject)
	}
	if i < 0 {
		return x
	}
	return l.all[i]
}
