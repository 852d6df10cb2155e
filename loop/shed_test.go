//go:build unix

package loop

import (
	"slices"
	"testing"
	"time"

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

func TestSendersAreClosedOnlyForMuchKeptInput(t *testing.T) {
	const heap = 8 << 20
	var greedy, modest memory.Account
	for _, c := range []struct {
		each, otherMemory int64
		idle              time.Duration
		closed            int
	}{
		{128 << 10, 0, 0, 0},
		{128 << 10, 0, keptPatience, 2},
		{128 << 10, heap, 0, 2},
		{1 << 20, 0, 0, 2},
		{1 << 10, heap, keptPatience, 0},
	} {
		b := memory.New(heap, true)
		b.Pool(memory.StreamState).Add(c.otherMemory)
		q := queues{inputs: []queueSize{{nil, &modest, 2 * c.each, keptPatience}}, inputBytes: 18 * c.each}
		for range 16 {
			q.inputs = append(q.inputs, queueSize{nil, &greedy, c.each, c.idle})
		}
		if got := q.senders(b); len(got) != c.closed || (len(got) > 0 && got[0].account != &greedy) {
			t.Errorf("%+v: closes %+v", c, got)
		}
	}
}

func TestSearchesForSlowReadersAreRareWhileInputFillsTheMemory(t *testing.T) {
	const took = 50 * time.Millisecond
	q := queues{inputs: make([]queueSize, 4000), inputBytes: 32 << 20}
	if rest := q.rest(took); rest < 4*took {
		t.Errorf("the loops have only %v for the input after a search of %v", rest, took)
	}
	q.otherBytes = q.inputBytes
	if rest := q.rest(took); rest > stallSoftMax {
		t.Errorf("slow readers keep their memory for %v", rest)
	}
}

// Many stalled readers share large messages. Other connections have shorter queues with copies.
func TestQueuesThatHoldTheMemoryAreShedFirst(t *testing.T) {
	for name, c := range map[string]struct {
		copiers       int
		copiersStall  bool
		fanOutPending bool // a further message is not flushed yet
	}{
		"stalled copiers":  {copiers: 16, copiersStall: true},
		"healthy copiers":  {copiers: 3},
		"during a fan-out": {fanOutPending: true},
	} {
		t.Run(name, func(t *testing.T) {
			simRun(t, 1, 1, 0, func(s *sim) {
				var all []*Conn
				for range c.copiers + 64 {
					all = append(all, s.adopt(0, clientLimits).conn)
				}
				copiers, readers := all[:c.copiers], all[c.copiers:]
				l := all[0].loop
				fanOut := func() {
					shared := NewShared(4 * chunkMax)
					defer shared.Release()
					for _, reader := range readers {
						l.AppendShared(l.Queue(reader, 4*chunkMax), shared, shared.Bytes())
					}
				}
				l.Post(fanOut)
				l.Post(fanOut)
				s.settle()
				s.sleep(2 * shedPatience)
				l.Post(func() {
					for _, copier := range copiers {
						l.Queue(copier, chunkMax).append(l, make([]byte, chunkMax))
					}
				})
				s.settle()
				if c.copiersStall {
					s.sleep(4 * shedPatience)
				}
				var victims []queueSize
				l.Post(func() {
					if c.fanOutPending {
						fanOut()
					}
					s.g.memory.budget = memory.New(16*chunkMax, true)
					s.g.memory.max = 4 * chunkMax
					var q queues
					q.add(l.fullQueues())
					victims = q.victims(OutboundBytes(), s.g.memory.max, true)
				})
				s.settle()
				if len(victims) == 0 || slices.Contains(copiers, victims[0].conn) != c.copiersStall {
					t.Errorf("closes %+v", victims)
				}
			})
		})
	}
}
