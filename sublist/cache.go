package sublist

import (
	"encoding/binary"
	"math/bits"
	"sync/atomic"
	"unsafe"
)

// These are the limits of a cache. CacheOptions changes the first two.
const (
	defaultEntries  = 32768   // subjects in a cache
	defaultPointers = 1 << 19 // pointers in results that belong to the cache alone
	firstEntries    = 256     // size of a new cache, which doubles when a group is full
	provenEntries   = 8192    // from this size on it doubles only for subjects that return
	ways            = 4       // places at which a subject may be stored
	inlineText      = 64      // bytes of a subject that are stored in a source itself
	longestKey      = 512     // longer subjects are not cached
)

// CacheOptions bounds a cache. Zero fields mean the defaults.
type CacheOptions struct {
	// Entries is the number of subjects in the cache, rounded up to a power of
	// two.
	Entries int
	// Pointers bounds the subscribers in merged results. One larger result may still be
	// kept, alone.
	Pointers int
	// Go, if set, runs f on another goroutine. The cache uses it to allocate the memory of
	// a larger one: a loop that allocates much has to help the garbage collector for
	// milliseconds.
	Go func(f func())
}

// cache is the core of a Cache.
type cache struct {
	layout
	o CacheOptions

	seed     uint64 // seed of digests, so that clients cannot choose subjects with the same digest
	used     int    // lines in use
	pointers int    // sum of the sizes of their own results
	hand     int    // the line at which the next Sweep begins
	turn     int    // selects the line to evict in a full group
	matches  uint64
	hits     uint64
	window   window
	swept    uint64                 // matches at the last sweep
	quiet    int                    // see shrinkIfQuiet
	known    int                    // the line of the last hit of Known
	fetched  uint64                 // see Fetch
	next     atomic.Pointer[layout] // memory for a larger cache, see grow
	asked    bool                   // it is being allocated

	stems  []stem // by hash; nil until the first one
	strays uint64 // subjects with a stem that had no line
	family family

	none   result
	finder finder
	merger merger
}

// layout is the memory of a cache for a number of subjects.
type layout struct {
	tags    []uint64 // tags of the lines, in groups of ways
	lines   []line
	sources []sources // beside lines; made at their first use
	// evicted is the tag of the subject that each group has evicted last. From
	// provenEntries on, the cache grows only if such a subject returns. Inboxes are
	// used once; if they made the cache grow, it would no longer fit into the
	// processor's cache.
	evicted []uint64
}

// line is one cached subject with its result. It has all that a hit of a short subject
// reads, and fills one line of the processor's cache. The rest is in the line's source.
type line struct {
	list *list // nil for an unused line
	res  *result
	seen uint64 // the value of the list's counter of changes when the result was last checked
	key  key
	note uint32 // see Cache.Note
	size int16  // length of the subject in bytes
	warm bool   // hit since an eviction last spared it
}

// key holds a subject of up to keySize bytes as words, which may overlap. For a longer
// subject it holds the first 24 and the last 8 bytes.
type key struct{ first, last, second, third uint64 }

const keySize = 32

func keyOf(s []byte) key {
	n := len(s)
	switch {
	case n > 24:
		return key{binary.LittleEndian.Uint64(s), binary.LittleEndian.Uint64(s[n-8:]), binary.LittleEndian.Uint64(s[8:]), binary.LittleEndian.Uint64(s[16:])}
	case n > 16:
		return key{binary.LittleEndian.Uint64(s), binary.LittleEndian.Uint64(s[n-8:]), binary.LittleEndian.Uint64(s[8:]), 0}
	case n >= 8:
		return key{binary.LittleEndian.Uint64(s), binary.LittleEndian.Uint64(s[n-8:]), 0, 0}
	case n >= 4:
		return key{uint64(binary.LittleEndian.Uint32(s)) | uint64(binary.LittleEndian.Uint32(s[n-4:]))<<32, 0, 0, 0}
	case n > 0:
		return key{uint64(s[0]) | uint64(s[n/2])<<8 | uint64(s[n-1])<<16, 0, 0, 0}
	}
	return key{}
}

// digest hashes a subject for the cache. It is cheaper than hashOf, which is needed
// only for subjects that are not cached.
func (c *cache) digest(s []byte, k *key) uint64 {
	h := c.digestEnds(k.first, k.last, len(s))
	switch n := len(s); {
	case n <= 16:
		return h
	case n <= keySize:
		return h ^ c.mix(k.second, k.third)
	default:
		// The products do not depend on each other, and up to inlineText bytes no branch depends on the length.
		h ^= c.mix(k.second, k.third)
		at := 24
		for ; at+40 < n; at += 16 {
			h = c.mix(h^word(s, at), word(s, at+8))
		}
		at = min(at, n-24)
		return h ^ c.mix(word(s, at), word(s, at+8))*3 ^ c.mix(word(s, n-24), word(s, n-16))*5
	}
}

// mix hashes two words. Each is combined with the seed, so that no client can make a factor zero.
func (c *cache) mix(a, b uint64) uint64 {
	hi, lo := bits.Mul64(a^c.seed, b^bits.RotateLeft64(c.seed, 29))
	return hi ^ lo
}

func word(s []byte, at int) uint64 { return binary.LittleEndian.Uint64(s[at:]) }

// digestEnds is the digest of a subject of n bytes without its middle. Up to 16 bytes, there is no middle.
func (c *cache) digestEnds(first, last uint64, n int) uint64 {
	hi, lo := bits.Mul64(first^c.seed, last^uint64(n)^0x9e3779b97f4a7c15)
	// After one multiplication, subjects that are numbered in sequence would fall into a few groups for some seeds.
	hi, lo = bits.Mul64(hi^lo, 0xd6e8feb86659fd93)
	return hi ^ lo
}

func (c *cache) matchInto(l *list, subject []byte, scratch *result) *result {
	c.matches++
	if c.tags == nil {
		c.start()
	}
	k := keyOf(subject)
	tag := c.digest(subject, &k) ^ l.salt
	i := c.find(l, subject, tag, &k)
	if i < 0 {
		return c.miss(l, subject, tag, &k, scratch)
	}
	if !c.holds(i, l) {
		return c.refill(i, l, scratch)
	}
	c.hits++
	return c.lines[i].res
}

// cacheKnown is Cache.Known. It runs for each message, so it takes the handles itself and saves a call; see handle.go.
//
//go:noinline
func cacheKnown(ch cacheHandle, lh listHandle, subject []byte) unsafe.Pointer {
	c, l := (*cache)(ch), (*list)(lh)
	if c == nil || c.tags == nil {
		return nil
	}
	if n := len(subject); n >= 8 && n <= 16 { // the usual case without calls
		first, last := binary.LittleEndian.Uint64(subject), binary.LittleEndian.Uint64(subject[n-8:])
		tag := c.digestEnds(first, last, n) ^ l.salt
		c.known = c.likely(tag)
		if e := &c.lines[c.known]; e.key.first == first && e.key.last == last && int(e.size) == n && e.list == l &&
			e.warm && e.res != nil && e.seen == l.changes.of(byte(first)).Load() {
			c.matches++
			c.hits++
			return unsafe.Pointer(e.res)
		}
	}
	k := keyOf(subject)
	i := c.find(l, subject, c.digest(subject, &k)^l.salt, &k)
	if i < 0 || !c.holds(i, l) {
		return nil
	}
	c.matches++
	c.hits++
	c.known = i
	return unsafe.Pointer(c.lines[i].res)
}

// first returns the first line of a tag's group, and the line of that group that is tried
// first. Most subjects are stored in the latter, so the processor predicts the hit.
func (c *cache) first(tag uint64) (base, at int) {
	base = int(tag) & (len(c.tags) - 1) &^ (ways - 1)
	return base, base + int(tag>>32)&(ways-1)
}

// find returns the line of a subject, or -1.
func (c *cache) find(l *list, subject []byte, tag uint64, k *key) int {
	base, i := c.first(tag)
	if c.tags[i] == tag && c.is(i, l, subject, k) {
		return i
	}
	for i, t := range c.tags[base : base+ways] {
		if t == tag && c.is(base+i, l, subject, k) {
			return base + i
		}
	}
	return -1
}

// is reports whether line i belongs to subject and l.
func (c *cache) is(i int, l *list, subject []byte, k *key) bool {
	e := &c.lines[i]
	return e.key.first == k.first && e.key.last == k.last && int(e.size) == len(subject) && e.list == l &&
		(len(subject) <= 16 || e.key.second == k.second && e.key.third == k.third &&
			(len(subject) <= keySize || c.hasMiddle(i, subject)))
}

// holds reports whether the result of line i, which belongs to l, is still right.
func (c *cache) holds(i int, l *list) bool {
	e := &c.lines[i]
	if now := l.changes.of(byte(e.key.first)).Load(); now != e.seen {
		if e.res == nil || !c.source(i).fresh(l, int(e.size)) {
			return false
		}
		e.seen = now
	} else if e.res == nil {
		return false
	}
	if !e.warm {
		e.warm = true
	}
	return true
}
