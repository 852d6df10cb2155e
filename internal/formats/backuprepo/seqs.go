package backuprepo

import (
	"encoding/binary"
	"iter"
	"math"

	"peregrine/jetstream/store/seqset"
)

// Seqs is an immutable set of sequences in its stored form, which takes a few bytes for each run.
// Shape, for each run in order: uvarint distance of its first from the last of the run before, uvarint last minus first.
type Seqs []byte

// seqMax is above all sequences, and leaves room for sums.
const seqMax = math.MaxInt64

// A SeqsBuilder collects ascending runs.
type SeqsBuilder struct {
	done             Seqs
	end, first, last uint64
}

// Add adds a run after all earlier ones. first is at least 1.
func (b *SeqsBuilder) Add(first, last uint64) {
	if b.first == 0 || first != b.last+1 {
		b.Seqs()
		b.first = first
	}
	b.last = last
}

// Seqs ends the last run, and returns the set.
func (b *SeqsBuilder) Seqs() Seqs {
	if b.first != 0 {
		b.done = binary.AppendUvarint(binary.AppendUvarint(b.done, b.first-b.end), b.last-b.first)
		b.end, b.first = b.last, 0
	}
	return b.done
}

// cursor stands on one run of a set.
type cursor struct {
	rest        Seqs
	first, last uint64
}

// next moves to the next run. It returns false at the end, and before a run that is invalid.
func (c *cursor) next() bool {
	gap, n := binary.Uvarint(c.rest)
	if n <= 0 || gap == 0 || gap > seqMax-c.last {
		return false
	}
	more, m := binary.Uvarint(c.rest[n:])
	if m <= 0 || more > seqMax-c.last-gap {
		return false
	}
	c.rest = c.rest[n+m:]
	c.first = c.last + gap
	c.last = c.last + gap + more
	return true
}

func (s Seqs) valid() bool {
	c := cursor{rest: s}
	for c.next() {
	}
	return len(c.rest) == 0
}

// Runs yields the first and the last sequence of each run.
func (s Seqs) Runs() iter.Seq2[uint64, uint64] {
	return func(yield func(first, last uint64) bool) {
		for c := (cursor{rest: s}); c.next() && yield(c.first, c.last); {
		}
	}
}

// Count returns the number of sequences.
func (s Seqs) Count() (n uint64) {
	for first, last := range s.Runs() {
		n += last - first + 1
	}
	return n
}

// Minus returns the sequences of s that other lacks.
func (s Seqs) Minus(other Seqs) Seqs {
	var b SeqsBuilder
	c := cursor{rest: other}
	more := c.next()
	for first, last := range s.Runs() {
		for first <= last {
			for more && c.last < first {
				more = c.next()
			}
			if !more || c.first > last {
				b.Add(first, last)
				break
			}
			if c.first > first {
				b.Add(first, c.first-1)
			}
			first = c.last + 1
		}
	}
	return b.Seqs()
}

func (s Seqs) addTo(set *seqset.Set) {
	for first, last := range s.Runs() {
		set.Add(first, last)
	}
}

func (s Seqs) removeFrom(set *seqset.Set) {
	for first, last := range s.Runs() {
		set.Remove(first, last)
	}
}

func seqsOf(set *seqset.Set) Seqs {
	var b SeqsBuilder
	set.Each(1, seqMax, func(r seqset.Range) bool {
		b.Add(r.First, r.Last)
		return true
	})
	return b.Seqs()
}

// change is the difference between the messages of a point and those of its parent.
type change struct{ added, removed Seqs }

// after returns the set after some changes. Its cost is that of the set once, and of the changes.
func (s Seqs) after(changes []change) Seqs {
	if len(changes) == 0 {
		return s
	}
	var set seqset.Set
	s.addTo(&set)
	for _, ch := range changes {
		ch.added.addTo(&set)
		ch.removed.removeFrom(&set)
	}
	return seqsOf(&set)
}
