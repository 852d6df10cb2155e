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

func TestCopiesAreShedBeforeASharedMessage(t *testing.T) {
	simRun(t, 1, 1, 0, func(s *sim) {
		var readers, copiers []*Conn
		for range 16 {
			readers = append(readers, s.adopt(0, clientLimits).conn)
			copiers = append(copiers, s.adopt(0, clientLimits).conn)
		}
		large := frame(0, 4*chunkMax)
		l := readers[0].loop
		l.Post(func() {
			shared := NewShared(len(large))
			defer shared.Release()
			for i := range readers {
				l.AppendShared(l.Queue(readers[i], len(large)), shared, shared.Bytes())
				l.Queue(copiers[i], chunkMax).append(l, large[:chunkMax])
			}
		})
		s.settle()
		s.sleep(2 * shedPatience)
		var victims []queueSize
		l.Post(func() {
			s.g.memory.budget = memory.New(16*chunkMax, true)
			s.g.memory.max = 4 * chunkMax
			all := l.fullQueues()
			victims = all.victims(OutboundBytes(), s.g.memory.max, true)
		})
		s.settle()
		if len(victims) == 0 || !slices.Contains(copiers, victims[0].conn) {
			t.Errorf("closes %+v, want a queue with a copy first", victims)
		}
	})
}
