package consumer

import (
	"errors"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"peregrine/internal/base/invariant"
	"peregrine/internal/testworld/seeds"
	"peregrine/jetstream/store"
)

func TestAssertionsStopTheConsumerAndItsStream(t *testing.T) {
	for want, violate := range map[string]func(*bench){
		"delivered position moves back": func(b *bench) { b.c.moveTo(store.Position{Stream: 2}) },
		"passes the delivered position": func(b *bench) { b.c.setPositions(b.state.Delivered(), store.Position{Stream: 4}) },
		"ack floor moves back":          func(b *bench) { b.c.setPositions(b.state.Delivered(), store.Position{}) },
		"passes a pending message": func(b *bench) {
			b.c.pending.order.pop() // the index loses message 2
			b.ack(Acked, 3)
		},
	} {
		t.Run(want, func(t *testing.T) {
			b := newBench(t, Config{Ack: AckExplicit, AckWait: time.Hour}, "a", "a", "a", "a")
			b.pull("r", Request{Batch: 3})
			b.ack(Acked, 1)
			check := func(err error) {
				if !errors.Is(err, invariant.ErrFailed) || !strings.Contains(err.Error(), want) {
					t.Errorf("got error %v", err)
				}
			}
			if invariant.Enabled {
				defer func() {
					err, _ := recover().(error)
					check(err)
				}()
			}
			violate(b)
			check(b.c.Commit())
			check(b.msgs.Stopped())
			if b.state.Delivered().Stream != 3 || b.state.AckFloor().Stream != 1 {
				t.Errorf("state %+v", b.state.Whole())
			}
		})
	}
}

// A client can restore any state, acknowledge any sequence, and reset or purge to any sequence.
func TestNoInputFailsAnAssertion(t *testing.T) {
	seeds.Each(t, 4, func(t *testing.T, seed uint64) {
		random := rand.New(rand.NewPCG(seed, 0))
		for range 500 {
			policy := []AckPolicy{AckNone, AckAll, AckExplicit}[random.IntN(3)]
			b := newBench(t, Config{Ack: policy, AckWait: time.Second, MaxDeliver: 2}, "a", "a", "a", "a", "a", "a")
			for range 60 {
				arbitraryInput(b, random)
				if err := b.c.Commit(); err != nil {
					t.Fatal(err)
				}
			}
		}
	})
}

func arbitraryInput(b *bench, random *rand.Rand) {
	anySeq := func() store.Seq {
		if random.IntN(30) == 0 {
			return []store.Seq{0, returnedFirst - 2, returnedFirst, ^store.Seq(0)}[random.IntN(4)]
		}
		end := b.c.lastStored() + 2
		return end - min(end, store.Seq(random.IntN(9)))
	}
	anyDelivery := func() store.DeliverySeq { return store.DeliverySeq(random.IntN(8)) }
	switch random.IntN(20) {
	case 0:
		restored := store.ConsumerChange{
			Delivered: store.Position{Delivery: anyDelivery(), Stream: anySeq()},
			AckFloor:  store.Position{Delivery: anyDelivery(), Stream: anySeq()},
		}
		for range random.IntN(4) {
			p := store.PendingMessage{Stream: anySeq(), Delivery: anyDelivery(), Time: b.now, Deliveries: random.Uint32N(3)}
			restored.Pending = append(restored.Pending, p)
		}
		if err := b.state.Replace(&restored); err != nil {
			b.t.Fatal(err)
		}
		b.restart()
	case 1:
		b.c.Reset(anySeq(), b.now)
	case 2:
		below := anySeq()
		if _, err := b.msgs.Compact(below); err == nil {
			b.c.Purged(b.now)
			b.c.Passed(below, b.now)
		}
	case 3:
		b.restart()
		b.c.TakeOver(store.Position{Delivery: anyDelivery(), Stream: anySeq()}, true, b.now)
	case 4:
		cfg := *b.c.Config()
		cfg.MaxDeliver = random.IntN(4)
		b.c.Update(&cfg, b.c.Start(), b.now)
	case 5:
		b.pass(time.Second)
	case 6:
		if seq := anySeq(); b.msgs.Has(seq) {
			b.remove(seq)
		}
	case 7, 8, 9:
		b.publish("a")
	case 10, 11, 12:
		b.pull("r", Request{Batch: 1 + random.IntN(4)})
	default:
		kind := []AckKind{Acked, Acked, Naked, Working, Termed, Undelivered}[random.IntN(6)]
		b.sendAck(Ack{Kind: kind, Seq: anySeq(), Delivery: anyDelivery(), Deliveries: random.Uint32N(3)})
	}
}
