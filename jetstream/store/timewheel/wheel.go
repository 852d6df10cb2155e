package timewheel

import (
	"cmp"
	"encoding/binary"
	"errors"
	"math"
	"slices"
)

const (
	tick     = int64(1e9)
	slotsMin = 16
	slotsMax = 4096
	version  = 1
)

// ErrInvalid means that an encoding does not have the form that Append writes.
var ErrInvalid = errors.New("timewheel: invalid encoding")

// An Entry is a sequence number with its deadline.
type Entry struct {
	Seq      uint64
	Deadline int64 // nanoseconds
}

// gone is the deadline of a removed entry that is still in its slot.
const gone = math.MinInt64

// A Wheel contains entries until their deadline has passed. The zero value is
// empty.
type Wheel struct {
	slots []slot
	count int
	low   int64 // lower bound of all deadlines
	due   []Entry
}

// slot holds the entries of one second of each round, by sequence. A message needs 16
// bytes there, and some room for growth.
type slot struct {
	entries []Entry
	removed int   // number of entries whose deadline is gone
	low     int64 // lower bound of the deadlines, if there are any
	shared  bool  // another wheel uses the memory of entries, see Clone
}

// own makes the entries safe to change.
func (s *slot) own() {
	if s.shared {
		s.entries, s.shared = slices.Clone(s.entries), false
	}
}

// Clone returns a copy that another goroutine may own. The two wheels share each slot until one
// of them changes an entry of it, so the cost depends only on the number of slots.
func (w *Wheel) Clone() Wheel {
	c := Wheel{slots: make([]slot, len(w.slots)), count: w.count, low: w.low}
	for i := range w.slots {
		w.slots[i].shared = true
		c.slots[i] = w.slots[i]
		c.slots[i].entries = slices.Clip(c.slots[i].entries) // only the original appends in place
	}
	return c
}

// Len returns the number of entries.
func (w *Wheel) Len() int { return w.count }

// Clear removes all entries.
func (w *Wheel) Clear() { *w = Wheel{} }

func (w *Wheel) slot(deadline int64) int {
	return int(uint64(deadline/tick) % uint64(len(w.slots)))
}

// Add adds an entry. A sequence may be in the wheel only once. It is fast if the sequence is
// larger than those before it.
func (w *Wheel) Add(seq uint64, deadline int64) {
	w.reserve(w.count + 1)
	deadline = max(deadline, gone+1)
	if w.count == 0 || deadline < w.low {
		w.low = deadline
	}
	w.slots[w.slot(deadline)].add(Entry{seq, deadline})
	w.count++
}

// reserve provides slots for n entries.
func (w *Wheel) reserve(n int) {
	want := max(len(w.slots), slotsMin)
	for n > 4*want && want < slotsMax {
		want *= 4
	}
	if want == len(w.slots) {
		return
	}
	old := w.slots
	w.slots = make([]slot, want)
	for _, s := range old {
		for _, e := range s.entries {
			if e.Deadline != gone {
				w.slots[w.slot(e.Deadline)].add(e)
			}
		}
	}
}

func (s *slot) add(e Entry) {
	if len(s.entries) == s.removed {
		s.own()
		s.entries, s.removed, s.low = s.entries[:0], 0, e.Deadline
	}
	s.low = min(s.low, e.Deadline)
	if n := len(s.entries); n == 0 || s.entries[n-1].Seq < e.Seq {
		s.entries = append(s.entries, e)
		return
	}
	s.own()
	i, there := s.find(e.Seq)
	if there { // it was removed before
		s.entries[i] = e
		s.removed--
		return
	}
	s.entries = slices.Insert(s.entries, i, e)
}

func (s *slot) find(seq uint64) (int, bool) {
	return slices.BinarySearchFunc(s.entries, seq, func(e Entry, seq uint64) int { return cmp.Compare(e.Seq, seq) })
}

// tidy releases the memory of removed entries when they are the majority.
func (s *slot) tidy() {
	left := len(s.entries) - s.removed
	if left >= s.removed {
		return
	}
	var entries []Entry
	if left > 0 {
		entries = make([]Entry, 0, left)
	}
	for _, e := range s.entries {
		if e.Deadline != gone {
			entries = append(entries, e)
		}
	}
	s.entries, s.removed, s.shared = entries, 0, false
}

// Remove removes an entry by its sequence and deadline. It returns false if
// there is no such entry.
func (w *Wheel) Remove(seq uint64, deadline int64) bool {
	if w.count == 0 {
		return false
	}
	s := &w.slots[w.slot(max(deadline, gone+1))]
	i, there := s.find(seq)
	if !there || s.entries[i].Deadline == gone {
		return false
	}
	s.own()
	s.entries[i].Deadline = gone
	s.removed++
	w.count--
	s.tidy()
	return true
}

// Deadline returns the deadline of a sequence, or false if it has no entry. It has to search all slots.
func (w *Wheel) Deadline(seq uint64) (int64, bool) {
	for i := range w.slots {
		s := &w.slots[i]
		if at, there := s.find(seq); there && s.entries[at].Deadline != gone {
			return s.entries[at].Deadline, true
		}
	}
	return 0, false
}

// Forget removes all entries from first to last if the caller does not know their
// deadlines. It has to search all slots.
func (w *Wheel) Forget(first, last uint64) {
	if w.count == 0 {
		return
	}
	for i := range w.slots {
		s := &w.slots[i]
		at, _ := s.find(first)
		for ; at < len(s.entries) && s.entries[at].Seq <= last; at++ {
			if s.entries[at].Deadline != gone {
				s.own()
				s.entries[at].Deadline = gone
				s.removed++
				w.count--
			}
		}
		s.tidy()
	}
}

// Next returns a time before which no entry is due, or false if the wheel is
// empty. Only ExpireSome and Due update this time by searching the slots, when all earlier
// entries are gone.
func (w *Wheel) Next() (int64, bool) { return w.low, w.count > 0 }

// Due reports whether an entry is due. It removes none.
func (w *Wheel) Due(now int64) bool {
	if w.count == 0 || now < w.low {
		return false
	}
	low := int64(math.MaxInt64)
	for i := range w.slots {
		s := &w.slots[i]
		if len(s.entries) == s.removed {
			continue
		}
		if s.due(now) {
			return true
		}
		low = min(low, s.low)
	}
	w.low = low
	return false
}

func (s *slot) due(now int64) bool {
	if now < s.low {
		return false
	}
	low := int64(math.MaxInt64)
	for _, e := range s.entries {
		if e.Deadline == gone {
			continue
		}
		if e.Deadline <= now {
			return true
		}
		low = min(low, e.Deadline)
	}
	s.low = low
	return false
}

// ExpireSome removes at most most entries that are due, which need not be the earliest, and calls expired for each.
// more means that others may be due.
func (w *Wheel) ExpireSome(now int64, most int, expired func(Entry)) (more bool) {
	if w.count == 0 || now < w.low {
		return false
	}
	due, low, start := w.due[:0], int64(math.MaxInt64), w.slot(w.low)
	for i := range w.slots {
		s := &w.slots[(start+i)%len(w.slots)]
		if len(s.entries) > s.removed && s.low <= now && len(due) < most {
			due = s.expire(now, due, most)
		}
		if len(s.entries) > s.removed {
			low = min(low, s.low)
		}
	}
	w.count -= len(due)
	w.low = low
	slices.SortFunc(due, func(a, b Entry) int {
		return cmp.Or(cmp.Compare(a.Deadline, b.Deadline), cmp.Compare(a.Seq, b.Seq))
	})
	w.due = due
	for _, e := range due {
		expired(e)
	}
	if cap(w.due) > 1024 {
		w.due = nil
	}
	return w.count > 0 && w.low <= now
}

// expire moves the entries that are due at now to due, until that has most.
func (s *slot) expire(now int64, due []Entry, most int) []Entry {
	s.own()
	low := int64(math.MaxInt64)
	for i := range s.entries {
		if len(due) == most {
			low = s.low
			break
		}
		switch e := &s.entries[i]; {
		case e.Deadline == gone:
		case e.Deadline <= now:
			due = append(due, *e)
			e.Deadline = gone
			s.removed++
		default:
			low = min(low, e.Deadline)
		}
	}
	s.low = low
	s.tidy()
	return due
}

// Append appends the encoding to dst and returns the extended slice.
func (w *Wheel) Append(dst []byte) []byte {
	entries := make([]Entry, 0, w.count)
	for i := range w.slots {
		for _, e := range w.slots[i].entries {
			if e.Deadline != gone {
				entries = append(entries, e)
			}
		}
	}
	slices.SortFunc(entries, func(a, b Entry) int { return cmp.Compare(a.Seq, b.Seq) })
	dst = append(dst, version)
	dst = binary.AppendUvarint(dst, uint64(len(entries)))
	before := uint64(0)
	for _, e := range entries {
		dst = binary.AppendUvarint(dst, e.Seq-before)
		dst = binary.LittleEndian.AppendUint64(dst, uint64(e.Deadline))
		before = e.Seq
	}
	return dst
}

// Decode reads an encoding at the beginning of b, which is borrowed, and returns
// the bytes after it. Errors: ErrInvalid.
func Decode(b []byte) (w Wheel, rest []byte, err error) {
	if len(b) == 0 || b[0] != version {
		return Wheel{}, nil, ErrInvalid
	}
	b = b[1:]
	count, n := binary.Uvarint(b)
	if n <= 0 || count > uint64(len(b)-n)/9 {
		return Wheel{}, nil, ErrInvalid
	}
	b = b[n:]
	w.reserve(int(count))
	seq := uint64(0)
	for range count {
		gap, n := binary.Uvarint(b)
		if n <= 0 || gap == 0 || gap > math.MaxUint64-seq || len(b)-n < 8 {
			return Wheel{}, nil, ErrInvalid
		}
		seq += gap
		w.Add(seq, int64(binary.LittleEndian.Uint64(b[n:])))
		b = b[n+8:]
	}
	return w, b, nil
}
