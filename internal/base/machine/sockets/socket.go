package sockets

import (
	"sync"
	"time"

	"peregrine/internal/base/memory"
)

const (
	// writeOverhead is about the kernel's memory for a packet, in bytes.
	writeOverhead = 256
	// A socket has stalled if its peer takes nothing for stalledSweeps. After a close it has lingerSweeps.
	stalledSweeps, lingerSweeps = 6, 60
)

// A Socket has the reservations of one connection. Sizes are in bytes.
type Socket struct {
	set     *Set
	link    bool
	pair    bool // a Unix socket, whose sent bytes stay in memory until the other end reads them or is closed
	stalled func()

	mu       sync.Mutex // guards the rest
	fd       int        // -1 after the end
	closed   bool       // fd is a copy that waits for the last bytes to leave
	writing  bool       // between Room and Wrote
	listed   bool       // in Set.senders
	reserved int64      // beyond sendBase
	queued   int64      // upper bound of the send buffer
	idle     int        // sweeps since the buffer has become smaller
	input    input
	state    int64 // in the pool Connections
}

// Charge adds to the state of the connection, until its end.
func (s *Socket) Charge(bytes int64) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fd < 0 {
		return
	}
	s.state += bytes
	s.set.budget.Pool(memory.Connections).Add(bytes)
}

// Room returns how many of want bytes may be written now. Unless that is 0, the caller must call Wrote.
func (s *Socket) Room(want int) int {
	if s == nil {
		return want
	}
	return s.room(int64(want))
}

func (s *Socket) room(want int64) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fd < 0 || s.closed {
		return int(want) // the write fails
	}
	if s.queued+want > sendBase+s.reserved {
		s.measure()
		s.reserve(s.allowance(s.queued + want))
	}
	room := min(want, sendBase+s.reserved-s.queued)
	if room < min(want, sendBase/2) {
		if isBroken(s.fd) {
			return int(want)
		}
		return 0
	}
	s.writing = true
	return int(room)
}

// allowance returns the size that the send buffer may have if it needs so many bytes.
func (s *Socket) allowance(need int64) int64 {
	pool := s.set.send
	limit := pool.Limit()
	others := pool.Used() - s.reserved
	common := (limit/2 - others) / 2
	if need <= common {
		return need + min(common/256, memory.Portion) // saves the next writes a system call
	}
	if need <= sendBase {
		return need
	}
	if s.link {
		limit += limit / 4
	}
	wanted := min(need, max(common, peerWindow(s.fd)+sendBase))
	available := (limit - others) / 2
	if wanted > available {
		s.set.hurry()
	}
	return max(min(wanted, available), s.queued)
}

func (s *Socket) measure() {
	queued := outputBytes(s.fd)
	if queued < s.queued {
		s.idle = 0
	}
	s.queued = queued
}

// reserve sets the reservation for a send buffer of that size.
func (s *Socket) reserve(size int64) {
	reserved := max(size-sendBase, 0)
	s.set.send.Add(reserved - s.reserved)
	s.reserved = reserved
	if !s.listed && (reserved > 0 || s.closed) {
		s.listed = true
		s.set.list(s.set.senders, s, true)
	}
}

// Wrote reports the bytes that the socket has taken.
func (s *Socket) Wrote(n int) {
	if s != nil {
		s.wrote(int64(n))
	}
}

func (s *Socket) wrote(n int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writing = false
	if n > 0 {
		s.queued += n + writeOverhead
	}
}

// RetryAfter returns the pause of a writer that has had no room for so long. The kernel has no event for this.
func RetryAfter(waited time.Duration) time.Duration {
	return min(max(waited/2, time.Millisecond), 250*time.Millisecond)
}

// reviewOutput returns the memory of bytes that have left.
func (s *Socket) reviewOutput(regular bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fd < 0 || s.writing || (!regular && s.idle > 1) {
		return
	}
	if regular {
		s.idle++
	}
	s.measure()
	s.reserve(s.queued)
	pool := s.set.send
	inTheWay := s.idle > stalledSweeps && pool.Used() > pool.Limit()/8*7
	switch {
	case s.closed && s.pair:
		if s.queued <= sendBase {
			s.endLinger()
		}
	case s.closed:
		if s.queued == 0 || inTheWay || s.idle > lingerSweeps || isReset(s.fd) {
			s.endLinger()
		}
	case s.reserved == 0:
		s.listed = false
		s.set.list(s.set.senders, s, false)
	case inTheWay && !s.link:
		s.stalled()
	}
}

// Close precedes the close of the descriptor. With discard, bytes that a TCP peer has no room for are dropped by a reset.
func (s *Socket) Close(discard bool) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fd < 0 || s.closed {
		return
	}
	switch {
	case s.pair:
		if outputBytes(s.fd) > sendBase && s.linger() {
			dropInput(s.fd) // otherwise two closed ends would wait for each other
			return
		}
	case hasUnsent(s.fd):
		if !discard && s.linger() {
			return
		}
		resetAtClose(s.fd)
	}
	s.end()
}

// linger keeps the reservations of a closed connection. It returns false if the process has no descriptor for that.
func (s *Socket) linger() bool {
	fd, ok := keepOpen(s.fd)
	if !ok {
		return false
	}
	s.fd = fd
	s.closed = true
	s.writing = false
	s.reserve(s.queued)
	return true
}

func (s *Socket) endLinger() {
	if s.queued > 0 {
		resetAtClose(s.fd)
	}
	closeCopy(s.fd)
	s.end()
}

// end returns all reservations.
func (s *Socket) end() {
	set := s.set
	s.fd = -1
	set.send.Add(-s.reserved)
	set.receive.Add(-s.input.reserved())
	set.list(set.senders, s, false)
	set.list(set.readers, s, false)
	set.budget.Pool(memory.Connections).Add(-s.state)
	set.budget.AddOutside(-kernelBytes)
}
