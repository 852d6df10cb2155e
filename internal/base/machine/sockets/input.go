package sockets

import "time"

// receiveFirst is the largest buffer of a new connection, and receiveMax that of any, in bytes.
const receiveFirst, receiveMax = 128 << 10, 16 << 20

// input is the state of a receive buffer.
type input struct {
	size  int64 // 0: the kernel decides
	read  int64 // bytes since the time below
	since time.Time
}

func (in *input) reserved() int64 { return max(in.size-receiveBase, 0) }

func (s *Socket) openInput() {
	size, ok := lockReceiveBuffer(s.fd)
	if !ok {
		return
	}
	s.input.since = time.Now()
	s.countInput(size)
	pool := s.set.receive
	s.growInput(min((pool.Limit()/2-pool.Used())/64, receiveFirst))
}

func (s *Socket) countInput(size int64) {
	before := s.input.reserved()
	s.input.size = size
	s.set.receive.Add(s.input.reserved() - before)
	s.set.list(s.set.readers, s, size > receiveBase)
}

// growInput ignores small gains.
func (s *Socket) growInput(size int64) {
	if size >= s.input.size+s.input.size/2 {
		s.countInput(setReceiveBuffer(s.fd, size))
	}
}

// Received reports the bytes of a read.
func (s *Socket) Received(n int) {
	if s != nil {
		s.received(int64(n))
	}
}

func (s *Socket) received(n int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	in := &s.input
	in.read += n
	if in.size == 0 || in.read < in.size/2 || s.fd < 0 {
		return
	}
	took := time.Since(in.since)
	in.read = 0
	in.since = in.since.Add(took)
	if took > time.Second {
		return
	}
	pool := s.set.receive
	free := pool.Limit() - pool.Used() + in.reserved()
	if s.link {
		free += pool.Limit() / 4
	}
	most := free / 16
	if min(free/2, receiveMax) >= 2*in.size && took < 4*roundTrip(s.fd) {
		most = free / 2 // the window limits the connection
	}
	s.growInput(min(4*in.size, most, receiveMax))
}

// reviewInput shrinks the buffer of a connection that hardly uses it.
func (s *Socket) reviewInput() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fd < 0 || time.Since(s.input.since) < 2*time.Second || inputBytes(s.fd) > 0 {
		return
	}
	least := max(receiveBase, 4*segmentBytes(s.fd)) // a peer waits for a timer if the window is below one of its segments
	if s.link {
		least = max(least, receiveFirst)
	}
	if least < s.input.size {
		s.countInput(setReceiveBuffer(s.fd, least))
	}
	s.set.list(s.set.readers, s, false)
}
