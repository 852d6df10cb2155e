package output

import (
	"fmt"
	"slices"
	"testing"
)

func TestStagesOfPublishes(t *testing.T) {
	c := newTestCore(t)
	var now int64
	var got []string
	c.set.TimePublishes(func() int64 { return now }, func(t Timing) {
		got = append(got, fmt.Sprintf("%d×%s %d %d %d", t.Count, t.Stream, t.Queue, t.Fsync, t.Quorum))
	})
	expect := func(want ...string) {
		t.Helper()
		if !slices.Equal(got, want) {
			t.Errorf("at %d: %q, want %q", now, got, want)
		}
		got = nil
	}
	advance := func(at int64, log *testLog, barrier *Barrier) {
		now = at
		log.safe = log.mark
		barrier.Release()
	}
	var group testLog
	replicas := c.set.NewBarrier(&group)
	memory, file, replicated := c.set.Queue(nil), c.set.Queue(c.set.Local()), c.set.Queue(replicas)
	turn := func(at int64) {
		now = at
		replicated.Time(Publishes{Stream: "R3", Count: 1, Arrived: at - 3})
		group.mark++
		c.set.Seal()
		c.local.mark++ // the entry of the group
	}

	memory.Time(Publishes{Stream: "M", Count: 1, Arrived: 9})
	file.Time(Publishes{Stream: "F", Count: 2, Arrived: 8})
	file.Time(Publishes{Stream: "F", Count: 3, Arrived: 8})
	c.local.mark++
	turn(10)
	expect("1×M 1 0 0")
	advance(30, &c.local, c.set.Local())
	expect("5×F 2 20 0")
	advance(530, &group, replicas)
	expect("1×R3 3 20 500")

	turn(1000) // the followers are faster than the local disk
	advance(1040, &group, replicas)
	expect("1×R3 3 40 0")

	for i := range int64(2 * timedMax) { // the followers are gone
		turn(2000 + i)
		advance(2001+i, &c.local, c.set.Local())
	}
	advance(9000, &group, replicas)
	if len(got) != timedMax || got[0] != "1×R3 3 0 7000" || got[timedMax-1][:4] != fmt.Sprint(timedMax+1, "×")[:4] {
		t.Errorf("%d results, from %q to %q", len(got), got[0], got[len(got)-1])
	}
	got = nil

	turn(10000)
	replicas.Close()
	advance(10010, &group, replicas)
	expect()
}
