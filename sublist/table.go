package sublist

import (
	"hash/maphash"
	"math/bits"
	"sync/atomic"
)

// seed makes hashes unpredictable. Otherwise clients could choose subjects with
// the same hash, and every lookup would become a scan.
var seed = maphash.MakeSeed()

// hashOf hashes a subject or token. It always sets the top bit, so a hash
// differs from the other values that a cell may contain.
func hashOf(s string) uint64 { return maphash.String(seed, s) | 1<<63 }

// childHash hashes a token below the node with that id. token is the token's
// own hash.
func childHash(id uint32, token uint64) uint64 {
	hi, lo := bits.Mul64(token^uint64(id)<<32, 0x9e3779b97f4a7c15)
	return hi ^ lo | 1<<63
}

const (
	cellEmpty = 0 // a search ends here
	cellDead  = 1 // was used; a search continues
)

// cell is one place of a table. A writer that fills it sets ptr before hash; a
// writer that empties it clears hash before ptr. So a reader that sees the hash
// finds the value, nil, or the value of another key.
type cell[E any] struct {
	hash atomic.Uint64
	ptr  atomic.Pointer[E]
}

// table is a hash table with open addressing. Its readers take no lock, because
// values never move within an array of cells, and a larger array replaces the old
// one as a whole. The caller compares the keys.
//
// A large table is divided into smaller ones, so that no insert has to copy many
// values or to allocate much memory at once.
//
// Writers hold the lock of the shard to which the table belongs; any goroutine
// may read the cells.
type table[E any] struct {
	cells atomic.Pointer[[]cell[E]]            // nil: the table is empty or divided
	parts atomic.Pointer[[tableParts]table[E]] // nil: the table is not divided
	live  int32                                // values
	used  int32                                // filled cells and cellDead
}

const (
	minCells   = 4
	maxCells   = 2 << 10 // a table that needs more is divided
	tableParts = 16
	partBits   = 4
	// The first division uses the bits of a hash from partShift on, the next ones
	// use lower bits. Those below partShiftMin select a cell.
	partShift    = 44
	partShiftMin = 16
)

// candidates returns the cells to search for a hash, or nil for an empty table.
// The search starts at hash&(len-1) and ends at the first empty cell. There
// always is one, because at most five eighths of the cells are used.
func (t *table[E]) candidates(hash uint64) []cell[E] {
	for shift := partShift; ; shift -= partBits {
		// A division sets parts before it clears cells, so this order finds one of them.
		cells := t.cells.Load()
		parts := t.parts.Load()
		if parts == nil {
			if cells == nil {
				return nil
			}
			return *cells
		}
		t = &parts[hash>>shift%tableParts]
	}
}

// touch starts loading the first cell for a hash into the processor's cache. It
// does not wait for the load.
func (t *table[E]) touch(hash uint64) {
	if cells := t.candidates(hash); cells != nil {
		cells[hash&uint64(len(cells)-1)].hash.Load()
	}
}

// insert adds a value whose key is not in the table yet.
func (t *table[E]) insert(hash uint64, e *E) { t.insertAt(partShift, hash, e) }

// insertAt is insert. shift has the bits of the hash that divide t.
func (t *table[E]) insertAt(shift int, hash uint64, e *E) {
	var cells []cell[E]
	if p := t.cells.Load(); p != nil {
		cells = *p
	}
	if t.parts.Load() == nil && (int(t.used)+1)*8 > len(cells)*5 {
		if n := int(t.live) + 1; cellsFor(n) > maxCells && shift >= partShiftMin {
			t.divide(shift)
		} else {
			cells = t.rebuild(n)
		}
	}
	if parts := t.parts.Load(); parts != nil {
		t.live++
		parts[hash>>shift%tableParts].insertAt(shift-partBits, hash, e)
		return
	}
	mask := uint64(len(cells) - 1)
	for i := hash & mask; ; i = (i + 1) & mask {
		c := &cells[i]
		h := c.hash.Load()
		if h != cellEmpty && h != cellDead {
			continue
		}
		if h == cellEmpty {
			t.used++
		}
		t.live++
		c.ptr.Store(e)
		c.hash.Store(hash)
		return
	}
}

// remove removes e, which must be in the table under hash.
func (t *table[E]) remove(hash uint64, e *E) { t.removeAt(partShift, hash, e) }

func (t *table[E]) removeAt(shift int, hash uint64, e *E) {
	t.live--
	if parts := t.parts.Load(); parts != nil {
		parts[hash>>shift%tableParts].removeAt(shift-partBits, hash, e)
		if t.live == 0 {
			t.parts.Store(nil)
		}
		return
	}
	cells := *t.cells.Load()
	mask := uint64(len(cells) - 1)
	i := hash & mask
	for cells[i].ptr.Load() != e {
		i = (i + 1) & mask
	}
	if cells[(i+1)&mask].hash.Load() != cellEmpty {
		cells[i].hash.Store(cellDead)
		cells[i].ptr.Store(nil)
	} else {
		t.empty(cells, i)
	}
	if t.live == 0 {
		t.cells.Store(nil)
		t.used = 0
	} else if len(cells) > minCells && int(t.live)*8 < len(cells) {
		t.rebuild(int(t.live))
	}
}

// empty frees cell i, which is followed by an empty cell, and the dead cells
// right before it. So the table does not fill up with dead cells.
func (t *table[E]) empty(cells []cell[E], i uint64) {
	mask := uint64(len(cells) - 1)
	for {
		cells[i].hash.Store(cellEmpty)
		cells[i].ptr.Store(nil)
		t.used--
		i = (i - 1) & mask
		if cells[i].hash.Load() != cellDead {
			return
		}
	}
}

// cellsFor returns the number of cells for n values.
func cellsFor(n int) int {
	size := minCells
	for n*5 > size*2 {
		size *= 2
	}
	return size
}

// rebuild replaces the cells by a new array with room for more than n values.
// Readers of the old array still find every value that was in it.
func (t *table[E]) rebuild(n int) []cell[E] {
	cells := written(make([]cell[E], cellsFor(n)))
	mask := uint64(len(cells) - 1)
	if old := t.cells.Load(); old != nil {
		eachCell(*old, func(h uint64, e *E) bool {
			i := h & mask
			for cells[i].hash.Load() != cellEmpty {
				i = (i + 1) & mask
			}
			cells[i].ptr.Store(e)
			cells[i].hash.Store(h)
			return true
		})
	}
	t.used = t.live
	t.cells.Store(&cells)
	return cells
}

// written writes to new memory before anything reads it. If a read came first, the system would map its page of
// zeros there, and would have to interrupt the other processors at the first write.
func written[E any](s []E) []E {
	clear(s)
	return s
}

// divide moves the values to new parts. Readers of the old cells still find every
// value that was in them.
func (t *table[E]) divide(shift int) {
	parts := new([tableParts]table[E])
	for i := range parts {
		parts[i].rebuild(int(t.live) / tableParts * 5 / 4)
	}
	eachCell(*t.cells.Load(), func(h uint64, e *E) bool {
		parts[h>>shift%tableParts].insertAt(shift-partBits, h, e)
		return true
	})
	t.parts.Store(parts)
	t.cells.Store(nil)
	t.used = 0
}

// eachCell calls f for every value in cells until f returns false, and reports whether
// it has visited all values.
func eachCell[E any](cells []cell[E], f func(hash uint64, e *E) bool) bool {
	for i := range cells {
		h := cells[i].hash.Load()
		if h == cellEmpty || h == cellDead {
			continue
		}
		if e := cells[i].ptr.Load(); e != nil && !f(h, e) {
			return false
		}
	}
	return true
}

// each calls f for every value until f returns false, and reports whether it
// has visited all values. It includes every value that is in the table during
// the whole call.
func (t *table[E]) each(f func(*E) bool) bool {
	cells := t.cells.Load() // before parts, as in candidates
	if parts := t.parts.Load(); parts != nil {
		for i := range parts {
			if !parts[i].each(f) {
				return false
			}
		}
		return true
	}
	return cells == nil || eachCell(*cells, func(_ uint64, e *E) bool { return f(e) })
}
