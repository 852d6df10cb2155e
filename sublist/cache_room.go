package sublist

import (
	"math/bits"
	"math/rand/v2"
)

// start allocates a cache on its first use.
func (c *cache) start() {
	if c.o.Entries <= 0 {
		c.o.Entries = defaultEntries
	}
	if c.o.Pointers <= 0 {
		c.o.Pointers = defaultPointers
	}
	c.seed = rand.Uint64()
	c.o.Entries = max(ways, 1<<bits.Len(uint(c.o.Entries-1)))
	c.layout = newLayout(min(firstEntries, c.o.Entries))
}

func newLayout(n int) layout {
	return layout{
		tags: written(make([]uint64, n)), lines: written(make([]line, n)), evicted: written(make([]uint64, n/ways)),
		sources: make([]sources, (n+sourcesEach-1)/sourcesEach),
	}
}

// A line that is never hit costs more than it saves: storing it writes to memory that the
// processor's cache does not have. So while few matches are hits, only some new subjects get
// a line. Those that return often are stored soon enough.
const (
	windowMatches = 4096 // matches after which the hits are counted again
	worthHits     = 8    // fewer than 1/worthHits of them are few
	worthSample   = 8    // one in so many new subjects gets a line nevertheless; others in the next window
)

// window is the state of these counts.
type window struct {
	matches, hits uint64 // counters of the cache at the begin of the window
	few           bool   // the window before had few hits
}

// worth reports whether a new subject with this tag gets a line.
func (c *cache) worth(tag uint64) bool {
	w := &c.window
	if n := c.matches - w.matches; n >= windowMatches {
		*w = window{c.matches, c.hits, (c.hits-w.hits)*worthHits < n}
	}
	return !w.few || (tag>>48+c.matches/windowMatches)%worthSample == 0
}

// claim returns an unused line for a tag. If there is none, the cache grows, or
// evicts a line if it may not grow. A line without hits is evicted first, so
// subjects that occur once do not displace frequent ones.
func (c *cache) claim(tag uint64) int {
	for {
		if i := c.vacant(tag); i >= 0 {
			return i
		}
		base, _ := c.first(tag)
		if c.tooSmall(c.evicted[base/ways] == tag) && c.grow() {
			continue
		}
		c.turn++
		for k := range ways {
			i := base + (c.turn+k)%ways
			if !c.lines[i].warm {
				c.evict(i)
				return i
			}
			c.lines[i].warm = false
		}
		i := base + c.turn%ways
		c.evict(i)
		return i
	}
}

// tooSmall reports whether the cache should grow because a subject finds its group full. returns
// means that the group has evicted this subject last.
func (c *cache) tooSmall(returns bool) bool {
	switch n := len(c.lines); {
	case n >= c.o.Entries:
		return false
	case n >= provenEntries:
		return c.used*2 >= n && returns && !c.window.few
	default:
		// In a small cache, the subjects of one crowded group would be a large share of all messages.
		return c.used*8 >= n
	}
}

// vacant returns an unused line for a tag, or -1 if the tag's group is full.
func (c *cache) vacant(tag uint64) int {
	base, first := c.first(tag)
	for k := range ways {
		if i := base + (first+k)%ways; c.lines[i].list == nil {
			return i
		}
	}
	return -1
}

// grow doubles the cache and empties it: the subjects that return find their receivers
// again, over many turns of the loop. To move them would take one turn some milliseconds.
// It returns false if the memory for that is still being allocated.
func (c *cache) grow() bool {
	n := 2 * len(c.lines)
	if c.o.Go == nil || n < asideEntries {
		c.layout = newLayout(n)
	} else if next := c.next.Swap(nil); next != nil {
		c.layout, c.asked = *next, false
	} else {
		if !c.asked {
			c.asked = true
			c.o.Go(func() {
				next := newLayout(n)
				for i := range next.sources {
					next.sources[i] = newSources()
				}
				c.next.Store(&next)
			})
		}
		return false
	}
	c.used, c.pointers = 0, 0
	return true
}

// asideEntries is the size from which a cache's memory is allocated on another goroutine.
const asideEntries = 1024

// evict drops a line to make room, and stores its tag: if the subject returns, a larger
// cache is worth its memory.
func (c *cache) evict(i int) {
	c.evicted[i/ways] = c.tags[i]
	c.drop(i)
}

// drop empties a line but keeps its buffer.
func (c *cache) drop(i int) {
	src := c.source(i)
	c.used--
	c.pointers -= int(src.cost)
	*src = source{long: src.long[:0]}
	c.lines[i] = line{}
	c.tags[i] = 0
}

// shed evicts lines with results that belong to the cache, except line keep, until
// these results are within the limit.
func (c *cache) shed(keep int) {
	for n := len(c.lines); n > 0 && c.pointers > c.o.Pointers; n-- {
		c.hand = (c.hand + 1) & (len(c.lines) - 1)
		if c.hand != keep && c.lines[c.hand].list != nil && c.source(c.hand).cost > 0 {
			c.drop(c.hand)
		}
	}
	for i := range c.stems {
		if st := &c.stems[i]; st.list != nil && st.seen != st.list.changes.of(st.text[0]).Load() {
			*st = stem{}
		}
	}
}

// A cache returns to its first size after quietSweeps in a row with fewer than quietMatches each. A sweep of all lines counts as
// wholeSweep of them, because an idle caller sweeps seldom and all at once.
const quietMatches, quietSweeps, wholeSweep = 32, 24, 8

// shrinkIfQuiet is called before a sweep of n lines.
func (c *cache) shrinkIfQuiet(n int) {
	switch {
	case c.matches-c.swept >= quietMatches:
		c.quiet = 0
	case n >= len(c.lines):
		c.quiet += wholeSweep
	default:
		c.quiet++
	}
	c.swept = c.matches
	if c.quiet >= quietSweeps && len(c.lines) > firstEntries && (!c.asked || c.next.Swap(nil) != nil) {
		c.layout, c.used, c.pointers, c.asked = newLayout(firstEntries), 0, 0, false
	}
}

func (c *cache) sweep(n int) {
	c.shrinkIfQuiet(n)
	c.sweepStems()
	for n = min(n, len(c.lines)); n > 0; n-- {
		c.hand = (c.hand + 1) & (len(c.lines) - 1)
		e := &c.lines[c.hand]
		if e.list != nil && !(e.res != nil && c.source(c.hand).fresh(e.list, int(e.size))) {
			c.drop(c.hand)
		}
	}
}
