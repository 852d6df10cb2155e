//go:build unix

package loop

import (
	"errors"
	"testing"
)

// inboundFrame is a payload whose frame takes about 256 KiB. withInbound leaves room for three of them.
const inboundFrame = 250_000

// withInbound runs body without and with TLS. sender opens a client.
func withInbound(t *testing.T, body func(s *sim, sender func(loop int) *simSock, to *simSock)) {
	for _, secure := range []bool{false, true} {
		simRun(t, 2, 1, 0, func(s *sim) {
			s.g.inbound.init(s.g, 4*int64(bufferSize(inboundFrame)), nil)
			to := s.adopt(0, nil)
			to.window = wide
			body(s, func(loop int) *simSock {
				k := s.adopt(loop, clientLimits)
				if secure {
					o, client := testServer()
					k.secure(o, client, wide)
				}
				return k
			}, to)
			s.after = func() {
				if in := &s.g.inbound; in.small.Used() != 0 || in.large.Used() != 0 {
					t.Errorf("%d and %d bytes are still claimed", in.small.Used(), in.large.Used())
				}
			}
		})
	}
}

// records returns the number of records that k has got.
func (k *simSock) records() int { return int(k.next[0] + k.next[1]) }

// passLooks lets the time of n looks pass.
func (s *sim) passLooks(n int) {
	for range n {
		s.sleep(inboundLook)
		s.settle()
	}
}

func TestPartialFramesHaveALimit(t *testing.T) {
	withInbound(t, func(s *sim, sender func(int) *simSock, to *simSock) {
		f, before := frame(0, inboundFrame, to.index), OutboundBytes()
		var senders []*simSock
		for i := range 20 {
			k := sender(i % 2)
			k.send(f[:len(f)-1000])
			s.settle()
			senders = append(senders, k)
		}
		if n := OutboundBytes() - before; n > 2<<20 {
			t.Errorf("incomplete frames hold %d bytes", n)
		}
		small, link := sender(0), s.adopt(1, &Limits{NeverStalled: true})
		small.send(frame(0, 50_000, to.index))
		link.send(frame(0, 2*readBufferSize, to.index))
		s.settle()
		if to.records() != 2 {
			t.Errorf("%d of the frames of a small sender and a link have passed", to.records())
		}
		senders[10].conn.loop.Post(func() { senders[10].conn.Abort(ErrStopped) })
		s.settle()
		for _, k := range senders {
			k.send(f[len(f)-1000:])
		}
		senders[0].send(frame(0, 2<<20, to.index)) // above the limit
		s.settle()
		if to.records() != 22 || !to.arrived() || s.g.inbound.waiting() {
			t.Errorf("%d of 22 records; connections wait: %v", to.records(), s.g.inbound.waiting())
		}
	})
}

func TestStalledSendersMakeRoom(t *testing.T) {
	withInbound(t, func(s *sim, sender func(int) *simSock, to *simSock) {
		f := frame(0, inboundFrame, to.index)
		stalled, slow, held, late := sender(0), sender(1), sender(0), sender(1)
		for _, k := range []*simSock{stalled, slow, held} {
			k.send(f[:1000])
		}
		s.settle()
		s.passLooks(3 * inboundPatience)
		if stalled.handler.closed != 0 {
			t.Fatal("a sender is closed although nobody waits")
		}
		held.conn.loop.Post(func() { held.conn.PauseReading(true) })
		late.send(f[:100_000])
		s.settle()
		late.send(f[100_000:])
		sent := 1000
		for range inboundPatience + 2 {
			slow.send(f[sent : sent+inboundProgress/2])
			sent += inboundProgress / 2
			s.settle()
			s.passLooks(1)
		}
		if !errors.Is(stalled.handler.err, ErrInputStalled) || slow.handler.closed+held.handler.closed != 0 || to.records() != 1 {
			t.Errorf("%d records; stalled: %v, slow: %v, held: %v", to.records(), stalled.handler.err, slow.handler.err, held.handler.err)
		}
	})
}

// Messages that are in no queue yet use up the common limit. Closing a client with a small backlog would free nothing.
func TestSmallBacklogIsNotClosedForOtherMemory(t *testing.T) {
	simRun(t, 2, 1, 0, func(s *sim) {
		little, p := s.adopt(0, clientLimits), s.adopt(1, clientLimits)
		s.g.memory.max = OutboundBytes() + 2<<20
		elsewhere := NewShared(4 << 20)
		defer elsewhere.Release()
		for range 10 {
			p.feed(frame(0, 600, little.index))
			s.settle()
			s.sleep(2 * stallHardMax)
			s.settle()
		}
		if little.handler.closed != 0 {
			t.Errorf("closed with %v", little.handler.err)
		}
	})
}

func TestOutputLeavesWhenItsSenderBeginsToWait(t *testing.T) {
	withInbound(t, func(s *sim, sender func(int) *simSock, to *simSock) {
		head := frame(0, inboundFrame, to.index)[:1000]
		for range 3 {
			sender(0).send(head)
		}
		s.settle()
		sender(0).send(append(frame(0, 20, to.index), head...))
		s.settle()
		if to.records() != 1 {
			t.Error("the small frame has not passed")
		}
	})
}
