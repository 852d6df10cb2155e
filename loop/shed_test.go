//go:build unix

package loop

import (
	"testing"

	"peregrine/internal/base/memory"
)

// One account has many short queues. The other one has the longest queue, and little in all.
func TestTheLargestAccountPaysFirst(t *testing.T) {
	simRun(t, 1, 1, 0, func(s *sim) {
		var greedy, modest memory.Account
		open := func(a *memory.Account) *simSock {
			k := s.adopt(0, clientLimits)
			k.conn.loop.Post(func() { k.conn.SetAccount(a) })
			s.settle()
			return k
		}
		longest, bystander, flooder := open(&modest), open(&modest), open(&greedy)
		s.g.memory.max = OutboundBytes() + 40*chunkMax
		bystander.feed(frame(0, 3*chunkMax, longest.index))
		var readers []*simSock
		for range 60 {
			k := open(&greedy)
			readers = append(readers, k)
			flooder.feed(frame(0, chunkMax-1000, k.index))
			s.settle()
			bystander.feed(frame(0, 10, longest.index))
			s.settle()
			s.sleep(2 * stallHardMax)
		}
		closed := 0
		for _, k := range readers {
			closed += k.handler.closed
		}
		if closed == 0 || flooder.conn.Stalls() == 0 || longest.handler.closed != 0 || bystander.conn.Stalls() != 0 {
			t.Errorf("greedy: %d closed, %d stalls; modest: %d closed, %d stalls",
				closed, flooder.conn.Stalls(), longest.handler.closed, bystander.conn.Stalls())
		}
		s.after = func() {
			if n := greedy.Used(memory.Outbound) + modest.Used(memory.Outbound); n != 0 {
				t.Errorf("the accounts still pay for %d bytes", n)
			}
		}
	})
}
