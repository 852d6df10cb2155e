package loop

import (
	"testing"

	"golang.org/x/sys/unix"

	"peregrine/internal/base/memory"
)

func TestClientThatHasLeftDoesNotWaitForKeptInput(t *testing.T) {
	const held = 4 << 20
	for _, c := range []struct {
		keptInput   int64
		left, waits bool
	}{
		{held, true, false},
		{held, false, true},
		{0, true, true},
	} {
		pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			unix.Close(pair[0])
			unix.Close(pair[1])
		})
		if c.left {
			if err := unix.Shutdown(pair[1], unix.SHUT_WR); err != nil {
				t.Fatal(err)
			}
		}
		g := new(Group)
		g.memory.budget = memory.New(4*held, true)
		g.memory.max = OutboundBytes() + held/4
		g.decide(&queues{inputs: make([]queueSize, 1), inputBytes: c.keptInput})
		conn := &Conn{loop: &Loop{group: g}, fd: pair[0]}
		conn.stall.stalled = true // starting a stall would need a running loop
		buffer := NewShared(held)
		if waits := conn.waitsBeforeInput(); waits != c.waits {
			t.Errorf("%+v: waits is %t", c, waits)
		}
		buffer.Release()
	}
}
