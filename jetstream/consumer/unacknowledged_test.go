package consumer

import (
	"testing"
	"time"
)

func (b *bench) wantStuck(want time.Duration) {
	b.t.Helper()
	if _, got := b.c.Delays(b.now); got != want {
		b.t.Errorf("stuck for %v, want %v", got, want)
	}
}

// The ack wait is 30 s, and further messages wait all the time.
func TestSlowWorkerIsNotStuck(t *testing.T) {
	b := newBench(t, Config{Ack: AckExplicit}, "a", "a", "a", "a")
	b.pass(6 * time.Second)
	b.wantStuck(6 * time.Second)

	b.pull("r", Request{Batch: 1})
	for range 3 {
		b.pass(20 * time.Second)
		b.wantStuck(0)
		b.ack(Working, 1)
	}
	b.ack(Acked, 1)

	b.pull("r", Request{Batch: 1})
	b.ack(Naked, 2)
	b.pull("r", Request{Batch: 1})
	b.pass(20 * time.Second)
	b.wantStuck(0)
	b.ack(Naked, 2)
	b.wantStuck(20 * time.Second) // no worker has a message
	b.pull("r", Request{Batch: 1})
	b.pass(20 * time.Second)
	b.wantStuck(40 * time.Second) // the attempts have used up the ack wait
}

func TestGivenUpMessagesAreCounted(t *testing.T) {
	for holds, afterRestart := range map[bool]uint64{false: 0, true: 2} {
		b := newBench(t, Config{Ack: AckExplicit, MaxDeliver: 1, HoldsSpent: holds}, "a", "a", "a")
		b.pull("r", Request{Batch: 3})
		b.ack(Acked, 2)
		b.pass(time.Minute)
		if n, last := b.c.GivenUp(); n != 2 || last == 0 {
			t.Errorf("%d messages given up at %d", n, last)
		}
		b.restart()
		if n, _ := b.c.GivenUp(); n != afterRestart {
			t.Errorf("%d messages given up after a restart, want %d", n, afterRestart)
		}
	}
}
