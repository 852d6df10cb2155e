package sockets

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/base/memory"
)

const (
	// These buffers need no reservation, in bytes.
	sendBase, receiveBase = 3 << 10, 6 << 10
	// kernelBytes is the size of the kernel's structures for a socket.
	kernelBytes = 4 << 10
	// ConnectionBytes is the state of an idle connection, with its session.
	ConnectionBytes = kernelBytes + 2<<10

	// Reservations are compared with the kernel's counts every sweepEvery, and after sweepSoon if a writer lacks room.
	sweepEvery, sweepSoon = 500 * time.Millisecond, 2 * time.Millisecond
)

// A Set has the sockets of one budget.
type Set struct {
	budget        *memory.Budget
	send, receive *memory.Pool
	hurried       atomic.Bool // an early sweep is planned
	sweepTime     atomic.Int64

	mu      sync.Mutex           // guards the rest; the lock of a Socket may be held
	senders map[*Socket]struct{} // with a reservation of send
	readers map[*Socket]struct{} // with a receive buffer that may shrink
	planned bool
}

// NewSet returns an empty set. b may be nil.
func NewSet(b *memory.Budget) *Set {
	return &Set{
		budget: b, send: b.Pool(memory.SendBuffers), receive: b.Pool(memory.ReceiveBuffers),
		senders: map[*Socket]struct{}{}, readers: map[*Socket]struct{}{},
	}
}

// Open counts a connection. Links between servers have a reserve beyond the limits. stalled is called on any goroutine if the peer
// takes nothing of the memory that others need; it must not block.
func (set *Set) Open(fd int, link bool, stalled func()) *Socket {
	if !supported || !set.budget.Hard() {
		return nil
	}
	set.budget.AddOutside(kernelBytes)
	s := &Socket{set: set, fd: fd, link: link, pair: isUnix(fd), stalled: stalled}
	s.Charge(ConnectionBytes)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.openInput()
	return s
}

// Close gives up the closed socket pairs, which could otherwise outlive their owner without a limit.
func (set *Set) Close() {
	for _, s := range set.members(set.senders) {
		s.mu.Lock()
		if s.fd >= 0 && s.closed && s.pair {
			s.endLinger()
		}
		s.mu.Unlock()
	}
}

// list adds s to senders or readers, or removes it.
func (set *Set) list(in map[*Socket]struct{}, s *Socket, listed bool) {
	set.mu.Lock()
	defer set.mu.Unlock()
	if listed {
		in[s] = struct{}{}
		set.plan()
	} else {
		delete(in, s)
	}
}

func (set *Set) members(of map[*Socket]struct{}) []*Socket {
	set.mu.Lock()
	defer set.mu.Unlock()
	return slices.Collect(maps.Keys(of))
}

func halfUsed(p *memory.Pool) bool { return p.Used() > p.Limit()/2 }

// plan needs the lock. An idle server with enough memory does not wake up.
func (set *Set) plan() {
	if !set.planned && (len(set.senders) > 0 || (len(set.readers) > 0 && halfUsed(set.receive))) {
		set.planned = true
		time.AfterFunc(sweepEvery, set.sweep)
	}
}

func (set *Set) sweep() {
	for _, s := range set.members(set.senders) {
		s.reviewOutput(true)
	}
	if halfUsed(set.receive) {
		for _, s := range set.members(set.readers) {
			s.reviewInput()
		}
	}
	set.mu.Lock()
	defer set.mu.Unlock()
	set.planned = false
	set.plan()
}

// hurry takes back the reservations for bytes that have left, with at most a tenth of a CPU.
func (set *Set) hurry() {
	if set.hurried.Swap(true) {
		return
	}
	time.AfterFunc(min(sweepSoon+10*time.Duration(set.sweepTime.Load()), sweepEvery), func() {
		begun := time.Now()
		for _, s := range set.members(set.senders) {
			s.reviewOutput(false)
		}
		set.sweepTime.Store(int64(time.Since(begun)))
		set.hurried.Store(false)
	})
}
