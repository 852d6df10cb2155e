package consumerstate

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"peregrine/internal/testworld/seeds"
	"peregrine/jetstream/store/internal/format"
)

func TestReplayFreesTheMemoryOfASettledBacklog(t *testing.T) {
	const backlog = 60_000
	var delivered, settled Change
	for seq := format.Seq(1); seq <= backlog; seq++ {
		delivered.Pending = append(delivered.Pending, PendingMessage{Stream: seq})
		settled.Settled = append(settled.Settled, seq-1)
	}
	var c State
	Apply(&c, &delivered)
	Apply(&c, &settled)
	if _, found := c.pending.get(backlog); !found || cap(c.pending.entries) > 10 {
		t.Errorf("the last message is pending: %v; the list has room for %d", found, cap(c.pending.entries))
	}
}

// The pending messages of a consumer behave like a map.
func TestPendingSet(t *testing.T) {
	seeds.Each(t, 10, func(t *testing.T, seed uint64) {
		r := rand.New(rand.NewPCG(seed, 0))
		c, want, last := new(State), map[format.Seq]PendingMessage{}, format.Seq(50)
		for step := range 2000 {
			seq := last - format.Seq(r.IntN(50))
			switch op := r.IntN(20); {
			case op < 8:
				if op > 0 {
					last += format.Seq(1 + r.IntN(1+int(seed%3)))
					seq = last
				}
				want[seq] = PendingMessage{Stream: seq, Delivery: DeliverySeq(step), Time: r.Int64(), Deliveries: r.Uint32N(3)}
				c.Put(want[seq])
			case op < 17:
				if _, ok := want[seq]; c.Settle(seq) != ok {
					t.Fatalf("settling %d does not return %t", seq, ok)
				}
				delete(want, seq)
			case op == 17:
				c.Each(func(p PendingMessage) bool { return p.Stream > seq || c.Settle(p.Stream) })
				maps.DeleteFunc(want, func(s format.Seq, _ PendingMessage) bool { return s <= seq })
			case op == 18:
				c.Shrink()
			default:
				Commit(c, nil)
			}
			all := c.AllPending(nil)
			for i, seq := range slices.Sorted(maps.Keys(want)) {
				if p, ok := c.Pending(seq); !ok || p != want[seq] || len(all) != len(want) || all[i] != p {
					t.Fatalf("step %d: %+v instead of %+v, %d of %d", step, p, want[seq], len(all), len(want))
				}
			}
			if c.NumPending() != len(want) {
				t.Fatalf("step %d: %d are pending instead of %d", step, c.NumPending(), len(want))
			}
		}
	})
}
