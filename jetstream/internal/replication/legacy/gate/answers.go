package gate

import (
	"hash/crc32"
	"sync/atomic"

	"peregrine/internal/seams/peers"
)

// answers tells which publishes with an idempotency key have no answer yet. Any goroutine may use it.
//
// A slot is 0, or: hash of the reply subject, 32 bits | repeated, 1 bit | tag, 31 bits. The tag is the idempotency key's number until the
// publish is sent again. Then it is the link to the former leader, and the slot may be reused.
type answers struct {
	buckets [1 << 11][8]atomic.Uint64
}

const (
	repeatedBit = 1 << 31
	tagMask     = repeatedBit - 1
)

// awaited is the entry of one publish.
type awaited struct {
	slot  *atomic.Uint64
	value uint64
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (a *answers) bucket(reply []byte) (hash uint64, slots *[8]atomic.Uint64) {
	hash = uint64(crc32.Checksum(reply, castagnoli) | 1<<31)
	return hash, &a.buckets[hash%uint64(len(a.buckets))]
}

// await enters a publish. It returns false if the bucket is full, or if an answer to this subject is awaited already.
func (a *answers) await(reply []byte, number uint64) (awaited, bool) {
	hash, slots := a.bucket(reply)
	best := -1
	old := uint64(0)
	for i := range slots {
		switch v := slots[i].Load(); {
		case v>>32 == hash && v&repeatedBit == 0:
			return awaited{}, false
		case v>>32 == hash: // it would drop the answer to this publish
			slots[i].CompareAndSwap(v, 0)
			best = i
			old = 0
		case v == 0 && (best < 0 || old != 0), v&repeatedBit != 0 && best < 0:
			best = i
			old = v
		}
	}
	if best < 0 {
		return awaited{}, false
	}
	w := awaited{&slots[best], hash<<32 | number&tagMask}
	return w, w.slot.CompareAndSwap(old, w.value)
}

// note implements peers.Gate.Answered.
func (a *answers) note(from peers.LinkID, reply []byte) (outdated bool) {
	hash, slots := a.bucket(reply)
	for i := range slots {
		v := slots[i].Load()
		if v>>32 == hash && v&repeatedBit == 0 && !slots[i].CompareAndSwap(v, 0) {
			v = slots[i].Load() // the publish has just been sent again
		}
		if v == hash<<32|repeatedBit|uint64(from)&tagMask {
			slots[i].CompareAndSwap(v, 0)
			return true
		}
	}
	return false
}

func (w awaited) open() bool { return w.slot.Load() == w.value }

func (w awaited) forget() { w.slot.CompareAndSwap(w.value, 0) }

// repeat returns false if the publish has its answer. Otherwise an answer of the former leader is outdated from now on.
func (w awaited) repeat(former peers.LinkID) bool {
	return w.slot.CompareAndSwap(w.value, w.value&^tagMask|repeatedBit|uint64(former)&tagMask)
}
