package simfs

import (
	"maps"
	"math/rand/v2"
	"slices"
	"sort"
)

// CrashOptions determine which unsynced changes a power cut leaves on disk.
type CrashOptions struct {
	// Survive is the probability, 0 to 1, that an unsynced sector, change of
	// length or change of a name is on disk nevertheless. Each is drawn by
	// itself, so writes can be torn or reordered.
	Survive float64
	// Sector is the unit of unsynced writes that survive; 0 is 512.
	Sector int
}

// Crash cuts the power. Every later call on m and its files returns ErrCrashed.
// Crash returns the content of the disk as a new file system. The same state,
// options and random numbers give the same disk.
func (m *Mem) Crash(random *rand.Rand, options CrashOptions) *Mem {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.crashed = true
	if options.Sector == 0 {
		options.Sector = 512
	}
	c := crash{random: random, options: options, done: map[*node]*node{}, moves: map[*move]bool{}}
	return &Mem{root: c.node(m.root)}
}

// crash is the state of making one tree after a crash.
type crash struct {
	random  *rand.Rand
	options CrashOptions
	done    map[*node]*node // a node may survive under two names
	moves   map[*move]bool  // whether a renaming survives, drawn once for both directories
}

func (c *crash) survives() bool { return c.random.Float64() < c.options.Survive }

// nameSurvives is like survives for a change of names.
func (c *crash) nameSurvives(change nameChange) bool {
	if change.move == nil {
		return c.survives()
	}
	if _, drawn := c.moves[change.move]; !drawn {
		c.moves[change.move] = c.survives() || change.move.durable
	}
	return c.moves[change.move]
}

func (c *crash) node(old *node) *node {
	if fresh := c.done[old]; fresh != nil {
		return fresh
	}
	fresh := &node{dir: old.dir}
	c.done[old] = fresh
	if !old.dir {
		fresh.durable = c.file(old)
		fresh.data = fresh.durable.share()
		return fresh
	}
	names := make(map[string]*node, len(old.durableNames))
	maps.Copy(names, old.durableNames)
	for _, change := range old.pendingNames {
		if c.nameSurvives(change) {
			change.apply(names)
		}
	}
	fresh.names = make(map[string]*node, len(names))
	fresh.durableNames = make(map[string]*node, len(names))
	for _, name := range sortedNames(names) { // sorted, because each step draws random numbers
		child := c.node(names[name])
		fresh.names[name] = child
		fresh.durableNames[name] = child
	}
	return fresh
}

// file returns the bytes of a file after the crash.
func (c *crash) file(old *node) contents {
	b := old.durable.share()
	for _, change := range old.pending {
		if change.data == nil {
			if c.survives() {
				b.change(change)
			}
			continue
		}
		sector := int64(c.options.Sector)
		end := change.off + int64(len(change.data))
		for off := change.off; off < end; {
			next := min(off-off%sector+sector, end)
			if c.survives() {
				b.change(fileChange{data: change.data[off-change.off : next-change.off], off: off})
			}
			off = next
		}
	}
	return b
}

func sortedNames(names map[string]*node) []string {
	sorted := make([]string, 0, len(names))
	for name := range names {
		sorted = append(sorted, name)
	}
	sort.Strings(sorted)
	return sorted
}

// Clone returns an independent copy of the present state of m, durable and
// pending, without open files. Tests use it to try many crashes from one state,
// or to keep an old disk as a source of stale blocks.
func (m *Mem) Clone() *Mem {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := cloning{nodes: map[*node]*node{}, moves: map[*move]*move{}}
	return &Mem{root: c.node(m.root)}
}

// cloning maps each copied object to its copy.
type cloning struct {
	nodes map[*node]*node
	moves map[*move]*move
}

func (c *cloning) move(old *move) *move {
	if old == nil {
		return nil
	}
	fresh := c.moves[old]
	if fresh == nil {
		fresh = &move{durable: old.durable}
		c.moves[old] = fresh
	}
	return fresh
}

func (c *cloning) node(old *node) *node {
	if old == nil {
		return nil
	}
	if fresh := c.nodes[old]; fresh != nil {
		return fresh
	}
	fresh := &node{
		dir:     old.dir,
		data:    old.data.share(),
		durable: old.durable.share(),
		pending: slices.Clone(old.pending), // their data is never changed
	}
	c.nodes[old] = fresh
	if !old.dir {
		return fresh
	}
	fresh.names = make(map[string]*node, len(old.names))
	for name, child := range old.names {
		fresh.names[name] = c.node(child)
	}
	fresh.durableNames = make(map[string]*node, len(old.durableNames))
	for name, child := range old.durableNames {
		fresh.durableNames[name] = c.node(child)
	}
	for _, change := range old.pendingNames {
		change.node, change.move = c.node(change.node), c.move(change.move)
		fresh.pendingNames = append(fresh.pendingNames, change)
	}
	return fresh
}

// loseFile marks the pending changes of a file as lost: its sync has failed,
// the system may have dropped the pages, and later syncs do not write them.
func (f *memFile) loseFile() {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	for i := range f.node.pending {
		f.node.pending[i].lost = true
	}
}

// loseDir is like loseFile for the names in a directory.
func (m *Mem) loseDir(dir string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if n := m.find(dir); n != nil {
		for i := range n.pendingNames {
			n.pendingNames[i].lost = true
		}
	}
}
