package httpapi

import "hash/maphash"

// slotBytes is the size of a slot in the table of a keySet, and overflowBytes the most that a Go map needs for a hash.
const slotBytes, overflowBytes = 8, 42

// keySet remembers the hashes of keys. The expected keys go into a table with linear probing, which takes a quarter of the
// memory of a map. Further ones go into a map.
type keySet struct {
	seed     maphash.Seed
	table    []uint64 // 0 is a free slot
	room     uint64   // number of keys that the table still takes
	overflow map[uint64]bool
}

// slotsFor keeps a fifth of the table free, and at least one slot.
func slotsFor(keys uint64) uint64 { return keys + keys/4 + 1 }

func newKeySet(expected uint64) *keySet {
	return &keySet{seed: maphash.MakeSeed(), table: make([]uint64, slotsFor(expected)), room: expected, overflow: map[uint64]bool{}}
}

// add returns false if the set already has the key.
func (s *keySet) add(key []byte) bool {
	sum := max(maphash.Bytes(s.seed, key), 1)
	slots := uint64(len(s.table))
	i := sum % slots
	for s.table[i] != 0 && s.table[i] != sum {
		i = (i + 1) % slots
	}
	switch {
	case s.table[i] == sum, s.overflow[sum]:
		return false
	case s.room > 0:
		s.table[i] = sum
		s.room--
	default:
		s.overflow[sum] = true
	}
	return true
}
