package link

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"peregrine/loop"
)

// Set has the links of one kind with their dialects, and the attempts to make further links.
type Set[D Dialect] struct {
	Life  context.Context // ends with the server
	end   context.CancelFunc
	dials sync.WaitGroup // goroutines that dial

	Mu    sync.Mutex // guards the rest, and further state that the owner of the set names; held for a step
	open  map[ID]member[D]
	ended bool
}

// member is a link with its dialect.
type member[D Dialect] struct {
	link    *Link
	dialect D
}

// Init prepares an empty set.
func (c *Set[D]) Init() {
	c.Life, c.end = context.WithCancel(context.Background())
	c.open = make(map[ID]member[D])
}

// All returns the present links with their dialects, by id.
func (c *Set[D]) All() iter.Seq2[*Link, D] { return c.sorted(1) }

// NewestFirst returns the present links with their dialects, by descending id.
func (c *Set[D]) NewestFirst() iter.Seq2[*Link, D] { return c.sorted(-1) }

// sorted copies the set at once, so the caller's loop runs without the lock. direction is 1 or -1.
func (c *Set[D]) sorted(direction int) iter.Seq2[*Link, D] {
	c.Mu.Lock()
	all := slices.Collect(maps.Values(c.open))
	c.Mu.Unlock()
	slices.SortFunc(all, func(a, b member[D]) int { return direction * cmp.Compare(a.link.ID(), b.link.ID()) })
	return func(yield func(*Link, D) bool) {
		for _, m := range all {
			if !yield(m.link, m.dialect) {
				return
			}
		}
	}
}

// Find returns the link with an id and its dialect. The link is nil if there is none.
func (c *Set[D]) Find(id ID) (*Link, D) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	return c.FindLocked(id)
}

// FindLocked is Find for a caller that holds Mu.
func (c *Set[D]) FindLocked(id ID) (*Link, D) {
	m := c.open[id]
	return m.link, m.dialect
}

// Add adds a new link with its dialect.
func (c *Set[D]) Add(id ID, l *Link, dialect D) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	c.open[id] = member[D]{l, dialect}
}

// Remove forgets a link.
func (c *Set[D]) Remove(l *Link) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	c.RemoveLocked(l)
}

// RemoveLocked is Remove for a caller that holds Mu.
func (c *Set[D]) RemoveLocked(l *Link) { delete(c.open, l.ID()) }

// Attempt runs f, which dials, on a goroutine, unless the server ends.
func (c *Set[D]) Attempt(f func()) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	c.AttemptLocked(f)
}

// AttemptLocked is Attempt for a caller that holds Mu.
func (c *Set[D]) AttemptLocked(f func()) {
	if !c.ended {
		c.dials.Go(f)
	}
}

// StoppedLocked reports whether Stop was called. The caller holds Mu.
func (c *Set[D]) StoppedLocked() bool { return c.ended }

// Pause waits. It returns false if the server ends.
func (c *Set[D]) Pause(d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return c.Life.Err() == nil
	case <-c.Life.Done():
		return false
	}
}

// Stop ends all links, all attempts to make some, and the listener, which may be nil. It returns false if that has
// happened before.
func (c *Set[D]) Stop(l *loop.Listener) bool {
	c.Mu.Lock()
	ended := c.ended
	c.ended = true
	c.Mu.Unlock()
	if ended {
		return false
	}
	c.end()
	if l != nil {
		l.Close()
	}
	for l := range c.All() {
		l.Dispatcher.Loop.Post(func() { l.Close(ServerShutdown) })
	}
	c.dials.Wait()
	return true
}

// ID identifies a connection.
type ID uint64
