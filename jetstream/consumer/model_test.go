package consumer

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"peregrine/internal/testworld/seeds"
	"peregrine/jetstream/store"
)

// Random clients, messages and restarts; after each step the counts of the consumer
// are compared with what a look at every message finds.
func TestRandomClients(t *testing.T) {
	seeds.Each(t, seeds.Count[uint64](100, 300), func(t *testing.T, seed uint64) {
		r := rand.New(rand.NewPCG(seed, 0))
		cfg := Config{Ack: AckExplicit, AckWait: time.Duration(1+r.IntN(5)) * time.Second, MaxDeliver: r.IntN(4), MaxAckPending: r.IntN(3) * 5,
			HoldsSpent: r.IntN(2) == 0}
		if r.IntN(3) == 0 {
			cfg.Ack = AckAll
		}
		if r.IntN(2) == 0 {
			cfg.Filter = store.NewFilter("a", "b.*")
		}
		b := newBench(t, cfg)
		names := []string{"a", "b.1", "b.2", "c", "d"}
		policy := []DeliverPolicy{DeliverAll, DeliverNew, DeliverLastPerSubject, DeliverLast}[r.IntN(4)]
		for range r.IntN(10) {
			b.publish(names[r.IntN(len(names))])
		}
		b.state.Clear()
		b.start(cfg, policy)
		acked := map[store.Seq]bool{}
		floor := b.c.Info(b.now).AckFloor
		for range 200 {
			from := len(b.got)
			switch r.IntN(11) {
			case 0, 1, 2:
				b.publish(names[r.IntN(len(names))])
			case 3, 4:
				b.pull("r", Request{Batch: 1 + r.IntN(4), NoWait: r.IntN(3) == 0, Expires: time.Duration(r.IntN(3)) * time.Second})
			case 5, 6, 7:
				if len(b.got) > 0 {
					d := b.got[max(0, len(b.got)-1-r.IntN(6))]
					b.ack(Acked, d.seq)
					acked[d.seq] = true
				}
			case 8:
				if len(b.got) > 0 {
					b.ack(Naked, b.got[len(b.got)-1].seq)
				}
			case 9:
				b.pass(time.Duration(r.IntN(4)) * time.Second)
			case 10:
				switch st, _ := b.msgs.State(); r.IntN(3) {
				case 0:
					b.restart()
				case 1:
					if st.Msgs > 0 {
						b.remove(st.First)
					}
				case 2:
					if _, err := b.msgs.Purge(store.Purge{Keep: 3}); err != nil {
						t.Fatal(err)
					}
					b.c.Purged(b.now)
				}
			}
			for _, d := range b.got[from:] {
				if !cfg.Filter.Matches(d.subject) {
					t.Fatalf("message %d on %s does not match", d.seq, d.subject)
				}
				if acked[d.seq] && cfg.Ack == AckExplicit {
					t.Fatalf("message %d came again after its acknowledgement", d.seq)
				}
				if cfg.MaxDeliver > 0 && int(d.count) > cfg.MaxDeliver {
					t.Fatalf("message %d came for the %dth time", d.seq, d.count)
				}
			}
			b.check(cfg, &floor)
		}
	})
}

// check compares the consumer's counts with what its messages say.
func (b *bench) check(cfg Config, floor *store.Position) {
	b.t.Helper()
	info := b.c.Info(b.now)
	if info.AckFloor.Stream < floor.Stream || info.AckFloor.Delivery < floor.Delivery {
		b.t.Fatalf("the ack floor moved from %+v back to %+v", *floor, info.AckFloor)
	}
	*floor = info.AckFloor
	if info.AckFloor.Stream > info.Delivered.Stream {
		b.t.Fatalf("ack floor %+v beyond the last delivery %+v", info.AckFloor, info.Delivered)
	}
	if cfg.MaxAckPending > 0 && info.AckPending > cfg.MaxAckPending {
		b.t.Fatalf("%d pending, %d allowed", info.AckPending, cfg.MaxAckPending)
	}
	pending := 0
	b.state.Each(func(p store.PendingMessage) bool {
		if p.Time == spentTime {
			return true
		}
		pending++
		if p.Stream <= info.AckFloor.Stream && cfg.Ack == AckExplicit {
			b.t.Fatalf("message %d is pending below the floor %d", p.Stream, info.AckFloor.Stream)
		}
		if _, err := b.msgs.View(p.Stream); errors.Is(err, store.ErrNotFound) {
			b.t.Fatalf("message %d is pending and gone", p.Stream)
		}
		return true
	})
	if pending != info.AckPending {
		b.t.Fatalf("%d pending, the consumer says %d", pending, info.AckPending)
	}
	numPending, err := b.msgs.NumPending(cfg.Filter, b.c.next, false)
	if err != nil {
		b.t.Fatal(err)
	}
	if numPending += uint64(b.c.skip.len()); numPending != info.NumPending {
		b.t.Fatalf("%d messages left, the consumer says %d", numPending, info.NumPending)
	}
}
