package cluster

import (
	"hash/maphash"
	"sync"
)

const (
	ledgerStripes = 32
	// ledgerPartMax is the number of entries from which a part is divided, so that a turn of a loop can copy all keys of
	// a part.
	ledgerPartMax = 512
	ledgerSplit   = 16 // parts that take the place of one
	ledgerDepth   = 6  // a part is divided so often at most. Entries with one subject stay together
)

// ledgerStripe is one part of a ledger with a lock, which guards all of it.
type ledgerStripe struct {
	mu sync.Mutex
	ledgerPart
}

// ledgerPart has the entries of subjects whose hashes have some bits in common.
type ledgerPart struct {
	entries map[Interest]Entry
	parts   *[ledgerSplit]ledgerPart // by the next bits of the hash; nil: the part is not divided
}

var ledgerSeed = maphash.MakeSeed()

// at returns the stripe for an interest, and the hash for its other methods.
func (g *Ledger) at(i Interest) (s *ledgerStripe, hash uint64) {
	all := g.stripes.Load()
	if all == nil {
		g.stripes.CompareAndSwap(nil, new([ledgerStripes]ledgerStripe))
		all = g.stripes.Load()
	}
	hash = maphash.String(ledgerSeed, i.Subject)
	return &all[hash%ledgerStripes], hash / ledgerStripes
}

// part returns the part for a hash, the rest of the hash, and how often the part was divided.
func (p *ledgerPart) part(hash uint64) (_ *ledgerPart, rest uint64, depth int) {
	for ; p.parts != nil; depth++ {
		p, hash = &p.parts[hash%ledgerSplit], hash/ledgerSplit
	}
	return p, hash, depth
}

func (p *ledgerPart) get(hash uint64, i Interest) Entry {
	p, _, _ = p.part(hash)
	return p.entries[i]
}

func (p *ledgerPart) set(hash uint64, i Interest, e Entry) {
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
	if p.entries[i] = e; len(p.entries) > ledgerPartMax && depth < ledgerDepth {
		p.divide(depth)
	}
}

// divide moves the entries to new parts.
func (p *ledgerPart) divide(depth int) {
	old := p.entries
	p.entries, p.parts = nil, new([ledgerSplit]ledgerPart)
	for i, e := range old {
		hash := maphash.String(ledgerSeed, i.Subject) / ledgerStripes
		for range depth {
			hash /= ledgerSplit
		}
		to := &p.parts[hash%ledgerSplit]
		if to.entries == nil {
			to.entries = make(map[Interest]Entry, ledgerPartMax/ledgerSplit)
		}
		to.entries[i] = e
	}
}

// whole calls f for all parts with entries.
func (p *ledgerPart) whole(f func(p *ledgerPart)) {
	if p.parts == nil {
		if len(p.entries) > 0 {
			f(p)
		}
		return
	}
	for i := range p.parts {
		p.parts[i].whole(f)
	}
}
