package seqset

import (
	"slices"
	"sort"
)

const pageRanges = 256

// A Range contains the numbers from First to Last, both included.
type Range struct{ First, Last uint64 }

// Len returns the number of numbers in the range.
func (r Range) Len() uint64 { return r.Last - r.First + 1 }

// A Set is a set of numbers. The zero value is empty.
type Set struct {
	pages []page
	count uint64 // number of numbers
	parts int    // number of ranges
}

// page holds neighbouring ranges.
type page struct {
	ranges []Range
	count  uint64 // number of numbers
	shared bool   // another set uses the memory of ranges, see Clone
}

func (p *page) last() uint64 { return p.ranges[len(p.ranges)-1].Last }

// own returns the page after making its ranges safe to change.
func (p *page) own() *page {
	if p.shared {
		p.ranges, p.shared = slices.Clone(p.ranges), false
	}
	return p
}

// Clone returns a copy that another goroutine may own. The two sets share each page until one
// of them changes it, so the cost depends only on the number of pages.
func (s *Set) Clone() Set {
	for i := range s.pages {
		s.pages[i].shared = true
	}
	return Set{slices.Clone(s.pages), s.count, s.parts}
}

// Len returns the number of numbers in the set.
func (s *Set) Len() uint64 { return s.count }

// Ranges returns the number of ranges in the set.
func (s *Set) Ranges() int { return s.parts }

// Clear empties the set.
func (s *Set) Clear() { *s = Set{} }

// seek finds the first range that ends at or after number; page is len(s.pages) if
// there is none.
func (s *Set) seek(number uint64) (page, i int) {
	if n := len(s.pages); n == 0 || s.pages[n-1].last() < number {
		return n, 0
	}
	page = sort.Search(len(s.pages), func(p int) bool { return s.pages[p].last() >= number })
	ranges := s.pages[page].ranges
	return page, sort.Search(len(ranges), func(i int) bool { return ranges[i].Last >= number })
}

// Contains reports whether n is in the set.
func (s *Set) Contains(n uint64) bool {
	page, i := s.seek(n)
	return page < len(s.pages) && s.pages[page].ranges[i].First <= n
}

// NextAbsent returns the first number at or after n that is not in the set.
func (s *Set) NextAbsent(n uint64) uint64 {
	page, i := s.seek(n)
	if page < len(s.pages) && s.pages[page].ranges[i].First <= n {
		return s.pages[page].ranges[i].Last + 1
	}
	return n
}

// PrevAbsent returns the last number at or before n that is not in the set, or 0
// if there is none above 0.
func (s *Set) PrevAbsent(n uint64) uint64 {
	page, i := s.seek(n)
	if page < len(s.pages) && s.pages[page].ranges[i].First <= n {
		if s.pages[page].ranges[i].First == 0 {
			return 0
		}
		return s.pages[page].ranges[i].First - 1
	}
	return n
}

// Add adds the numbers from first to last and returns how many of them are new.
// last must be below the largest uint64.
func (s *Set) Add(first, last uint64) (added uint64) {
	if first > last {
		return 0
	}
	before := s.count
	// Remove all ranges that overlap or touch the new one, and merge them with
	// it.
	near := first
	if near > 0 {
		near--
	}
	page, i := s.seek(near)
	if page < len(s.pages) {
		ranges := s.pages[page].ranges
		if r := ranges[i]; r.First <= first && r.Last >= last {
			return 0
		} else if r.Last == near && r.Last+1 == first && s.fits(page, i, last) {
			s.count += last - r.Last // the usual case: a range grows
			p := s.pages[page].own()
			p.count += last - r.Last
			p.ranges[i].Last = last
			return last - first + 1
		}
	}
	for page < len(s.pages) && s.pages[page].ranges[i].First <= last+1 {
		r := s.pages[page].ranges[i]
		first, last = min(first, r.First), max(last, r.Last)
		s.take(page, i)
		if page < len(s.pages) && i == len(s.pages[page].ranges) {
			page, i = page+1, 0
		}
	}
	s.put(page, i, Range{first, last})
	return s.count - before
}

// fits reports whether range i of a page can end at last without touching the
// next range.
func (s *Set) fits(page, i int, last uint64) bool {
	switch {
	case i+1 < len(s.pages[page].ranges):
		return s.pages[page].ranges[i+1].First > last+1
	case page+1 < len(s.pages):
		return s.pages[page+1].ranges[0].First > last+1
	}
	return true
}

// take removes range i of a page. An empty page is removed too; page then is
// the index of the next page, and i is 0.
func (s *Set) take(page, i int) {
	p := s.pages[page].own()
	s.count -= p.ranges[i].Len()
	p.count -= p.ranges[i].Len()
	s.parts--
	if p.ranges = slices.Delete(p.ranges, i, i+1); len(p.ranges) == 0 {
		s.pages = slices.Delete(s.pages, page, page+1)
	}
}

// put inserts a range at a place that seek has found.
func (s *Set) put(at, i int, r Range) {
	s.count += r.Len()
	s.parts++
	if at == len(s.pages) {
		if at == 0 || len(s.pages[at-1].ranges) >= pageRanges {
			s.pages = append(s.pages, page{ranges: append(make([]Range, 0, 4), r), count: r.Len()})
			return
		}
		at, i = at-1, len(s.pages[at-1].ranges)
	}
	p := s.pages[at].own()
	p.ranges = slices.Insert(p.ranges, i, r)
	p.count += r.Len()
	if len(p.ranges) > pageRanges {
		half := len(p.ranges) / 2
		upper := page{ranges: append(make([]Range, 0, pageRanges), p.ranges[half:]...)}
		for _, r := range upper.ranges {
			upper.count += r.Len()
		}
		p.ranges, p.count = p.ranges[:half], p.count-upper.count
		s.pages = slices.Insert(s.pages, at+1, upper)
	}
}

// Remove removes the numbers from first to last and returns how many of them
// were in the set.
func (s *Set) Remove(first, last uint64) (removed uint64) {
	before := s.count
	for first <= last {
		page, i := s.seek(first)
		if page == len(s.pages) || s.pages[page].ranges[i].First > last {
			break
		}
		r := s.pages[page].ranges[i]
		s.take(page, i)
		if r.Last > last {
			s.putRange(Range{last + 1, r.Last})
		}
		if r.First < first {
			s.putRange(Range{r.First, first - 1})
		}
		if r.Last >= last {
			break
		}
		first = r.Last + 1
	}
	return before - s.count
}

func (s *Set) putRange(r Range) {
	page, i := s.seek(r.First)
	s.put(page, i, r)
}

// DropBelow removes all numbers below n, whole pages at a time.
func (s *Set) DropBelow(n uint64) {
	whole := 0
	for ; whole < len(s.pages) && s.pages[whole].last() < n; whole++ {
		s.count -= s.pages[whole].count
		s.parts -= len(s.pages[whole].ranges)
	}
	s.pages = slices.Delete(s.pages, 0, whole)
	if n > 0 {
		s.Remove(0, n-1)
	}
}

// DropAbove removes all numbers above n.
func (s *Set) DropAbove(n uint64) {
	for len(s.pages) > 0 {
		last := len(s.pages) - 1
		ranges := s.pages[last].ranges
		r := ranges[len(ranges)-1]
		if r.Last <= n {
			return
		}
		s.take(last, len(ranges)-1)
		if r.First <= n {
			s.putRange(Range{r.First, n})
			return
		}
	}
}

// CountIn returns how many of the numbers from first to last are in the set. It does not
// look at the ranges of pages that lie completely between them.
func (s *Set) CountIn(first, last uint64) (n uint64) {
	if first > last {
		return 0
	}
	for at, i := s.seek(first); at < len(s.pages); at, i = at+1, 0 {
		p := &s.pages[at]
		if p.ranges[0].First >= first && p.last() <= last {
			n += p.count
			continue
		}
		for _, r := range p.ranges[i:] {
			if r.First > last {
				return n
			}
			n += Range{max(r.First, first), min(r.Last, last)}.Len()
		}
	}
	return n
}

// Each calls visit for the ranges between first and last in order, until visit
// returns false. Ranges that extend beyond first or last are cut. visit must
// not change the set.
func (s *Set) Each(first, last uint64, visit func(Range) bool) {
	page, i := s.seek(first)
	for ; page < len(s.pages); page, i = page+1, 0 {
		for _, r := range s.pages[page].ranges[i:] {
			if r.First > last || first > last {
				return
			}
			if !visit(Range{max(r.First, first), min(r.Last, last)}) {
				return
			}
		}
	}
}
