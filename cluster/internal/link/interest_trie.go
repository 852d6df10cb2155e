package link

import (
	"hash/maphash"
	"sync"
)

const (
	tableStripes = 32
	// partMax is the number of entries from which a part is divided, so that a turn of a loop can copy all keys of
	// a part.
	partMax    = 512
	partFanout = 16 // parts that take the place of one
	partDepth  = 6  // a part is divided so often at most. Entries with one subject stay together
)

// tableStripe is one part of an interest table. Its lock guards the whole stripe.
type tableStripe struct {
	mu sync.Mutex
	tablePart
}

// tablePart has the entries of subjects whose hashes have some bits in common.
type tablePart struct {
	entries map[Interest]Entry
	parts   *[partFanout]tablePart // by the next bits of the hash; nil: the part is not divided
}

var tableSeed = maphash.MakeSeed()

// at returns the stripe for an interest, and the hash for its other methods.
func (table *InterestTable) at(i Interest) (s *tableStripe, hash uint64) {
	all := table.stripes.Load()
	if all == nil {
		table.stripes.CompareAndSwap(nil, new([tableStripes]tableStripe))
		all = table.stripes.Load()
	}
	hash = maphash.String(tableSeed, i.Subject)
	return &all[hash%tableStripes], hash / tableStripes
}

// part returns the part for a hash, the rest of the hash, and how often the part was divided.
func (p *tablePart) part(hash uint64) (_ *tablePart, rest uint64, depth int) {
	for ; p.parts != nil; depth++ {
		p, hash = &p.parts[hash%partFanout], hash/partFanout
	}
	return p, hash, depth
}

func (p *tablePart) get(hash uint64, i Interest) Entry {
	p, _, _ = p.part(hash)
	return p.entries[i]
}

func (p *tablePart) set(hash uint64, i Interest, e Entry) {
	p, _, depth := p.part(hash)
	if e.Own == 0 && len(e.Behind) == 0 {
		if delete(p.entries, i); len(p.entries) == 0 {
			p.entries = nil
		}
		return
	}
	if p.entries == nil {
		p.entries = make(map[Interest]Entry)
	}
	if p.entries[i] = e; len(p.entries) > partMax && depth < partDepth {
		p.divide(depth)
	}
}

// divide moves the entries to new parts.
func (p *tablePart) divide(depth int) {
	old := p.entries
	p.entries, p.parts = nil, new([partFanout]tablePart)
	for i, e := range old {
		hash := maphash.String(tableSeed, i.Subject) / tableStripes
		for range depth {
			hash /= partFanout
		}
		to := &p.parts[hash%partFanout]
		if to.entries == nil {
			to.entries = make(map[Interest]Entry, partMax/partFanout)
		}
		to.entries[i] = e
	}
}

// walk calls f for all parts with entries.
func (p *tablePart) walk(f func(p *tablePart)) {
	if p.parts == nil {
		if len(p.entries) > 0 {
			f(p)
		}
		return
	}
	for i := range p.parts {
		p.parts[i].walk(f)
	}
}
