package consumer

import (
	"fmt"
	"testing"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// timedBench has messages whose times are not those of subjects that a client has made up.
func timedBench(t *testing.T, cfg Config, subjects ...string) *bench {
	b := newBench(t, cfg)
	for _, subject := range subjects {
		b.now++
		b.publish(subject)
	}
	return b
}

// ackFor returns the ack for a delivery, counted from 0.
func (b *bench) ackFor(delivery int, kind AckKind) Ack {
	a, _ := api.ParseAck([]byte(b.got[delivery].ack))
	return Ack{Kind: kind, Seq: store.Seq(a.StreamSeq), Delivery: store.DeliverySeq(a.ConsumerSeq), Deliveries: uint32(a.Deliveries),
		Time: a.Time}
}

func (b *bench) count(e Event) (n int) {
	for _, a := range b.events {
		if a.Event == e {
			n++
		}
	}
	return n
}

var oneByKey = Config{Ack: AckExplicit, MaxAckPending: 10, DeadLetters: true, Keys: []KeyLimit{{Filter: "*.>", Tokens: []int{0}, Max: 1}}}

// I8
func TestRemovedMessageKeepsItsKey(t *testing.T) {
	unreported := func(b *bench) { _ = b.msgs.Remove(1) }
	removals := map[string]func(*bench){
		"removal":            func(b *bench) { unreported(b); b.c.RemovedOn("a.x", 1, b.now) },
		"purge":              func(b *bench) { unreported(b); b.c.Purged(b.now); b.c.Purged(b.now) },
		"purge and restart":  func(b *bench) { unreported(b); b.c.Purged(b.now); b.restart() },
		"during the restart": func(b *bench) { unreported(b); b.restart() },
		"unreported":         unreported,
	}
	ends := map[string]func(*bench){
		"ack":     func(b *bench) { b.sendAck(b.ackFor(0, Acked)) },
		"nak":     func(b *bench) { b.sendAck(b.ackFor(0, Naked)) },
		"term":    func(b *bench) { b.sendAck(b.ackFor(0, Termed)) },
		"timeout": func(b *bench) { b.pass(11 * time.Second) },
	}
	for how, remove := range removals {
		for name, end := range ends {
			t.Run(how+", "+name, func(t *testing.T) {
				b := timedBench(t, oneByKey, "a.x", "a.y")
				b.pull("r", Request{Batch: 1})
				b.want("r: 1 a.x #1 num_pending=1")
				remove(b)
				b.pull("r", Request{Batch: 5})
				b.pass(20 * time.Second)
				b.sendAck(b.ackFor(0, Working))
				b.pass(20 * time.Second)
				b.want()
				end(b)
				b.want("r: 2 a.y #1 num_pending=0")
				if lost := b.count(DeadLetterLost); (lost == 0) != (name == "ack") || lost > 1 || b.state.AttributeBytes() > 0 {
					t.Errorf("%d dead letters are lost, and the attributes are %q", lost, b.state.Attributes())
				}
			})
		}
	}
}

func TestRemovalBetweenDeliveriesFreesTheKeyAndCounts(t *testing.T) {
	for _, delay := range []time.Duration{0, time.Second, time.Hour} {
		b := timedBench(t, oneByKey, "a.x", "a.y")
		b.pull("r", Request{Batch: 1})
		nak := b.ackFor(0, Naked)
		nak.Delay = int64(delay)
		b.sendAck(nak)
		b.remove(1)
		b.pull("r", Request{Batch: 1})
		b.want("r: 1 a.x #1 num_pending=1", "r: 2 a.y #1 num_pending=0")
		if lost := b.count(DeadLetterLost); lost != 1 {
			t.Errorf("delay %v: %d dead letters are lost", delay, lost)
		}
	}
}

// I8: the first worker has outlasted ack_wait, and the second one has not.
func TestLateAckLeavesTheKeyToTheNewestDelivery(t *testing.T) {
	f := func(late, newest AckKind, deadLetters int, want ...string) {
		t.Helper()
		b := timedBench(t, oneByKey, "a.x", "a.y")
		b.pull("r", Request{Batch: 2})
		b.pass(31 * time.Second)
		b.sendAck(b.ackFor(0, late))
		b.restart()
		b.pull("r", Request{Batch: 5})
		b.want("r: 1 a.x #1 num_pending=1", "r: 1 a.x #2 num_pending=1")
		b.sendAck(b.ackFor(1, newest))
		b.want(want...)
		if got := b.c.DeadLetters().Waiting(); got != deadLetters {
			t.Errorf("%d dead letters wait, want %d", got, deadLetters)
		}
	}
	const next = "r: 2 a.y #1 num_pending=0"
	f(Acked, Acked, 0, next)
	f(Acked, Naked, 0, next)
	f(Acked, Termed, 0, next)
	f(Termed, Acked, 0, next)
	f(Termed, Naked, 1)
	f(Naked, Acked, 0, next)
	f(Naked, Naked, 0, "r: 1 a.x #3 num_pending=1")
}

// I9
func TestAckToAnotherConsumerHasNoEffect(t *testing.T) {
	for _, cfg := range []Config{{Ack: AckExplicit}, {Ack: AckAll}, oneByKey} {
		for _, kind := range []AckKind{Acked, Naked, Working, Termed, AckedNext} {
			for _, restart := range []bool{false, true} {
				b := timedBench(t, cfg, "a.x", "b.x", "c.x")
				b.pull("r", Request{Batch: 2})
				b.told()
				if restart {
					b.restart()
				}
				b.now += int64(time.Second)
				before := fmt.Sprint(b.state.Whole(), b.c.pending.again.len(), len(b.events))
				foreign := b.ackFor(1, kind)
				foreign.Time, foreign.To, foreign.Next = foreign.Time+1, "other", &Request{Batch: 1}
				b.sendAck(foreign)
				b.want()
				if after := fmt.Sprint(b.state.Whole(), b.c.pending.again.len(), len(b.events)); after != before {
					t.Fatalf("policy %d, ack %d: the state has changed from %s to %s", cfg.Ack, kind, before, after)
				}
				b.sendAck(b.ackFor(1, Acked))
				if _, pending := b.state.Pending(2); pending {
					t.Fatalf("policy %d: the right ack has no effect", cfg.Ack)
				}
			}
		}
	}
}

// I9
func TestForeignAckForAGapSettlesNoEarlierMessage(t *testing.T) {
	b := timedBench(t, Config{Ack: AckAll}, "a", "b", "c")
	b.pull("r", Request{Batch: 3})
	b.remove(2)
	foreign := b.ackFor(1, Acked)
	foreign.Time++
	b.sendAck(foreign)
	if _, pending := b.state.Pending(1); !pending {
		t.Fatal("the ack has settled message 1")
	}
	b.sendAck(b.ackFor(1, Acked))
	if _, pending := b.state.Pending(1); pending {
		t.Fatal("the right ack has not settled message 1")
	}
}

func TestDeliveryHashesSurviveTheirGrowth(t *testing.T) {
	var r deliveryHashes
	const n = 1000
	for i := 1; i <= n; i++ {
		r.add(store.DeliverySeq(i), store.Seq(3*i), int64(i), i)
	}
	for i := 1; i <= n; i++ {
		a := Ack{Delivery: store.DeliverySeq(i), Seq: store.Seq(3 * i), Time: int64(i)}
		if !r.has(&a) {
			t.Fatalf("delivery %d is missing", i)
		}
		a.Time++
		if r.has(&a) {
			t.Fatalf("delivery %d matches another time", i)
		}
	}
}

func TestOnlyAKeyAtItsLimitIsStuck(t *testing.T) {
	b := timedBench(t, oneByKey, "free.x", "free.y", "held.x", "held.y")
	b.pull("r", Request{Batch: 2})
	b.sendAck(b.ackFor(0, Acked))
	if got := b.c.Info(b.now).Stuck; got.Name != "held.>" || got.Seq != 3 || got.Failed {
		t.Errorf("stuck: %+v", got)
	}
	b.sendAck(b.ackFor(1, Termed))
	if got := b.c.Info(b.now).Stuck; !got.Failed {
		t.Errorf("stuck after a term: %+v", got)
	}
}
