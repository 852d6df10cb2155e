package link

import (
	"slices"
	"sync/atomic"
	"time"

	"peregrine/internal/delivery"
	"peregrine/loop"
)

// flushState matches the PONGs of the other server with those who wait for them.
type flushState struct {
	pings, pongs uint64
	waiting      []flushWaiter
	watch        watch
	fences       fences
	closed       bool   // no further message arrives
	abandon      func() // see OnAbandon; may be nil
}

type flushWaiter struct {
	ping uint64 // its number
	at   int64  // loop time
	done func()
}

// Flush calls done when the other server has handled all earlier output; all that it has sent before is then handled, too.
// It also calls done when the link has ended or is silent. Flush and done run on the link's loop.
func (l *Link) Flush(done func()) {
	if !l.ready || l.Silent() || (l.closing && (l.flush.closed || !l.controls())) {
		done()
		return
	}
	f := &l.flush
	f.pings++
	f.waiting = append(f.waiting, flushWaiter{f.pings, l.Dispatcher.Loop.Now(), done})
	l.Send([]byte("PING\r\n"))
}

// OnAbandon has f called whenever the link stops waiting for the other server. It runs on the link's loop.
func (l *Link) OnAbandon(f func()) { l.flush.abandon = f }

// Stalled reports whether a Flush has waited for longer than patience. It runs on the link's loop.
func (l *Link) Stalled(patience time.Duration) bool {
	waiting := l.flush.waiting
	return len(waiting) > 0 && l.Dispatcher.Loop.Now()-waiting[0].at >= int64(patience)
}

// answered counts a PONG. The handshake sends PINGs that are not counted.
func (f *flushState) answered() {
	f.pongs = min(f.pongs+1, f.pings)
	if w := &f.watch; w.ping != 0 && w.ping <= f.pongs {
		w.ping = 0
		w.pong()
	}
	f.fences.end(func(e fence) bool { return e.ping != 0 && e.ping <= f.pongs })
	for len(f.waiting) > 0 && f.waiting[0].ping <= f.pongs {
		done := f.waiting[0].done
		f.waiting[0] = flushWaiter{}
		f.waiting = f.waiting[1:]
		done()
	}
}

// end releases all who wait for the other server.
func (f *flushState) end() {
	waiting := f.waiting
	f.waiting = nil
	if f.abandon != nil {
		f.abandon()
	}
	for _, w := range waiting {
		w.done()
	}
}

// close is end for a link that has ended.
func (f *flushState) close() {
	f.closed = true
	f.fences.end(func(fence) bool { return true })
	f.end()
}

// A Barrier calls a function when all its tasks have ended. Any goroutine may end a task.
type Barrier struct {
	left atomic.Int32
	done func()
}

// NewBarrier returns a barrier with one task, which the caller ends after it has added the others.
func NewBarrier(done func()) *Barrier {
	b := &Barrier{done: done}
	b.left.Store(1)
	return b
}

// Add adds a task, and returns the function that ends it.
func (b *Barrier) Add() (end func()) {
	b.left.Add(1)
	return b.End
}

// End ends one task.
func (b *Barrier) End() {
	if b.left.Add(-1) == 0 {
		b.done()
	}
}

// Post adds a task that begins on a loop. If the loop has stopped, the task ends at once.
func (b *Barrier) Post(on *loop.Loop, task func(end func())) {
	if end := b.Add(); !on.Post(func() { task(end) }) {
		end()
	}
}

// AfterTurns calls done when each loop has finished a turn that began after the call.
func (s *Registry) AfterTurns(done func()) {
	b := NewBarrier(done)
	for _, d := range s.Config.Hub.Dispatchers() {
		b.Post(d.Loop, d.Loop.AfterFlush)
	}
	b.End()
}

// SourceAccounts returns the accounts in which the messages for an account's subscriptions cross links: the account itself, and the
// exporters of its stream imports. A barrier for these subscriptions must cover the links of all of them.
//
// The list needs no recursion. The receiving server applies a stream import, and passes the result through no further import. The
// publisher's server applies all service imports, so their messages travel in the last account of the chain.
func (s *Registry) SourceAccounts(account string) []string {
	names := []string{account}
	acc := s.Config.Account(account)
	if acc == nil {
		return names
	}
	if imports := delivery.ExchangeOf(acc).Links(); imports != nil {
		for _, im := range imports.Streams {
			names = append(names, im.Account)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// FlushOtherClusters calls done when each link that brings the messages of these accounts from another cluster of the domain has made
// a round trip or has ended. Any goroutine may call it, and done may run on any goroutine.
func (s *Registry) FlushOtherClusters(accounts []string, done func()) {
	var links []*Link
	s.mu.Lock()
	for l := range s.all {
		carries := func(account string) bool { return l.dialect.Carries(l, account) }
		if (l.Traits.Type == TypeGateway || l.Shared) && slices.ContainsFunc(accounts, carries) {
			links = append(links, l)
		}
	}
	s.mu.Unlock()
	b := NewBarrier(done)
	for _, l := range links {
		b.Post(l.Dispatcher.Loop, l.Flush)
	}
	b.End()
}
