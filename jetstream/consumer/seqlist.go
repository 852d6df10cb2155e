package consumer

import (
	"iter"
	"math"
	"slices"
	"sort"
	"sync"

	"peregrine/jetstream/store"
)

// seqList is an ascending list of sequences that only shrinks. Each watcher of a bucket has one with an entry for each key, so
// an entry takes two bytes, and consecutive entries take almost none. nil is the empty list.
type seqList struct {
	pages []seqPage // none is empty
	count int
	bytes int
}

// seqPage has the sequences base + offset.
type seqPage struct {
	base    store.Seq
	offsets []uint16
	own     int // bytes of offsets; 0: they are a part of consecutive
}

const (
	seqPageEntries = 1024
	seqPageBytes   = 48 // without the offsets
)

// consecutive has the offsets of all pages without gaps. It is never changed.
var consecutive = func() (offsets [seqPageEntries]uint16) {
	for i := range offsets {
		offsets[i] = uint16(i)
	}
	return offsets
}()

// seqBuffers holds temporary lists with a sequence for each subject. Without reuse, many new watchers of a large bucket allocate faster
// than the garbage collector of a small container frees.
var seqBuffers = sync.Pool{New: func() any { return new([]store.Seq) }}

func takeSeqBuffer() []store.Seq { return (*seqBuffers.Get().(*[]store.Seq))[:0] }

// returnSeqBuffer drops a buffer that is mostly unused, so that small buckets do not keep the buffer of a large one alive.
func returnSeqBuffer(seqs []store.Seq) {
	if len(seqs) > cap(seqs)/8 {
		seqBuffers.Put(&seqs)
	}
}

// newSeqList copies seqs, which must ascend.
func newSeqList(seqs []store.Seq) *seqList {
	if len(seqs) == 0 {
		return nil
	}
	l := &seqList{count: len(seqs)}
	for len(seqs) > 0 {
		p := seqPage{base: seqs[0]}
		n := sort.Search(min(len(seqs), seqPageEntries), func(i int) bool { return seqs[i]-p.base > math.MaxUint16 })
		if seqs[n-1]-p.base == store.Seq(n-1) {
			p.offsets = consecutive[:n]
		} else {
			p.offsets = make([]uint16, n)
			p.own = 2 * n
			for i, seq := range seqs[:n] {
				p.offsets[i] = uint16(seq - p.base)
			}
		}
		l.pages = append(l.pages, p)
		l.bytes = l.bytes + seqPageBytes + p.own
		seqs = seqs[n:]
	}
	return l
}

func (p *seqPage) at(i int) store.Seq { return p.base + store.Seq(p.offsets[i]) }

func (l *seqList) len() int {
	if l == nil {
		return 0
	}
	return l.count
}

// memory returns approximately the bytes of the list.
func (l *seqList) memory() int {
	if l == nil {
		return 0
	}
	return l.bytes
}

// first returns the lowest sequence of a list that is not empty.
func (l *seqList) first() store.Seq { return l.pages[0].at(0) }

// dropFirst removes that sequence.
func (l *seqList) dropFirst() { l.removeAt(0, 0) }

// seek returns the place of the first entry at or after seq. Without one, page is len(l.pages).
func (l *seqList) seek(seq store.Seq) (page, i int, found bool) {
	if l.len() == 0 {
		return 0, 0, false
	}
	page = sort.Search(len(l.pages), func(n int) bool { return l.pages[n].at(len(l.pages[n].offsets)-1) >= seq })
	if page == len(l.pages) || seq < l.pages[page].base {
		return page, 0, false
	}
	i, found = slices.BinarySearch(l.pages[page].offsets, uint16(seq-l.pages[page].base))
	return page, i, found
}

func (l *seqList) has(seq store.Seq) bool {
	_, _, found := l.seek(seq)
	return found
}

// remove reports whether the list had seq.
func (l *seqList) remove(seq store.Seq) bool {
	page, i, found := l.seek(seq)
	if found {
		l.removeAt(page, i)
	}
	return found
}

func (l *seqList) removeAt(page, i int) {
	p := &l.pages[page]
	l.count--
	switch {
	case l.count == 0:
		*l = seqList{}
	case len(p.offsets) == 1:
		l.bytes -= seqPageBytes + p.own
		if page == 0 {
			*p = seqPage{}
			l.pages = l.pages[1:]
		} else {
			l.pages = slices.Delete(l.pages, page, page+1)
		}
	case i == 0:
		p.offsets = p.offsets[1:]
	default:
		if p.own == 0 {
			p.offsets, p.own = slices.Clone(p.offsets), 2*len(p.offsets)
			l.bytes += p.own
		}
		p.offsets = slices.Delete(p.offsets, i, i+1)
	}
}

// from returns the entries at or after seq. The list must not change meanwhile.
func (l *seqList) from(seq store.Seq) iter.Seq[store.Seq] {
	return func(yield func(store.Seq) bool) {
		if l == nil {
			return
		}
		for page, i, _ := l.seek(seq); page < len(l.pages); page, i = page+1, 0 {
			for p := &l.pages[page]; i < len(p.offsets); i++ {
				if !yield(p.at(i)) {
					return
				}
			}
		}
	}
}

// without returns a list that lacks the entries for which gone is true.
func (l *seqList) without(gone func(store.Seq) bool) *seqList {
	kept := make([]store.Seq, 0, l.len())
	for seq := range l.from(0) {
		if !gone(seq) {
			kept = append(kept, seq)
		}
	}
	return newSeqList(kept)
}
