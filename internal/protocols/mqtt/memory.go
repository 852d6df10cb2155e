package mqtt

import (
	"math"
	"sync/atomic"

	"peregrine/codec/mqtt"
	"peregrine/internal/base/memory"
	"peregrine/internal/protocols/mqtt/broker"
)

// sessionMemory counts the memory of the sessions of all accounts. Any goroutine may use it.
type sessionMemory struct {
	bytes atomic.Int64
	keep  func(bytes int64) (full bool) // Config.KeepSessions
}

// memoryStep is the precision of an account's count. It keeps most packets from changing the server's budget.
const memoryStep = 16 << 10

// update replaces the count of one account, which the caller owns.
func (m *sessionMemory) update(counted *int, bytes int) {
	if bytes &^= memoryStep - 1; bytes != *counted {
		m.bytes.Add(int64(bytes - *counted))
		*counted = bytes
		m.full()
	}
}

// full tells the server the present count, and reports whether stored sessions must not grow.
func (m *sessionMemory) full() bool { return m.keep != nil && m.keep(m.bytes.Load()) }

// free returns the free memory under a hard limit. Another limit is no reason to drop a message.
func (s *Service) free() int64 {
	if b := s.Hub.Memory(); b.Hard() {
		return b.Free()
	}
	return math.MaxInt64
}

const accountShareMin = 256 << 10

// Share returns the bytes that each queue of an account may have at present. It falls while any queue of the server grows.
func (s *Service) Share() int64 { return min(max(s.free()/16, accountShareMin), broker.ShareMax) }

// overflowBytes returns the size at which a queue drops the messages of senders that do not wait.
func (s *Service) overflowBytes() int64 {
	b := s.Hub.Memory()
	if b.Hard() {
		return max(b.Free(), 4<<20)
	}
	return max(b.Free()/8, 2*broker.ShareMax)
}

func (r *runner) overflows() bool { return r.cost.Load() > r.service.overflowBytes() }

// willMemory returns the reservation for a will of that size. It leaves room for its record, and for the wills that other servers
// accept at the same time, which this one cannot reject.
func willMemory(size int) int {
	const usual, copies = 1 << 10, 8
	return min(size, usual) + copies*max(size-usual, 0)
}

// addState counts memory that the connection keeps until its end. If that does not fit, it closes the connection and returns false.
func (c *Conn) addState(bytes int) bool {
	const little = 1 << 10
	pool := c.service.Hub.Memory().Pool(memory.Connections)
	c.state += bytes
	if c.state > little && !pool.Admits(int64(bytes)) && c.takeover == nil {
		c.violation(mqtt.QuotaExceeded, "the server has no memory for more topic aliases and wills")
		return false
	}
	c.client.Conn.AddState(int64(bytes))
	return true
}
