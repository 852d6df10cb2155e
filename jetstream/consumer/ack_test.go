package consumer

import (
	"testing"
	"time"

	"peregrine/jetstream/store"
)

func (b *bench) wantFloor(delivery store.DeliverySeq, stream store.Seq) {
	b.t.Helper()
	if got := b.c.Info(b.now).AckFloor; got != (store.Position{Delivery: delivery, Stream: stream}) {
		b.t.Fatalf("ack floor %+v, want %d/%d", got, delivery, stream)
	}
}

func TestAckFloor(t *testing.T) {
	b := newBench(t, Config{Ack: AckExplicit}, subjects(4)...)
	b.pull("r", Request{Batch: 4})
	b.ack(Acked, 2)
	b.ack(Acked, 3)
	b.wantFloor(0, 0)
	b.ack(Acked, 1)
	b.wantFloor(3, 3)
	b.ack(Acked, 4)
	b.wantFloor(4, 4)
}

func TestRedelivery(t *testing.T) {
	b := newBench(t, Config{Ack: AckExplicit, AckWait: time.Second}, subjects(3)...)
	b.pull("r", Request{Batch: 3})
	b.told()
	b.ack(Acked, 2)
	b.pull("r", Request{Batch: 10})
	b.pass(999 * time.Millisecond)
	b.want("")
	b.ack(Working, 3)
	b.pass(time.Millisecond)
	b.want("r: 1 s #2 num_pending=0")
	b.pass(999 * time.Millisecond)
	b.want("r: 3 s #2 num_pending=0")
	b.pass(time.Millisecond)
	b.want("r: 1 s #3 num_pending=0")
	b.ack(Acked, 1)
	b.ack(Acked, 3)
	b.wantFloor(6, 3)
	b.pass(time.Hour)
	b.want("")
}

func TestNak(t *testing.T) {
	b := newBench(t, Config{Ack: AckExplicit, AckWait: time.Minute, Backoff: []time.Duration{time.Minute, time.Hour}}, subjects(2)...)
	b.pull("r", Request{Batch: 10})
	b.told()
	b.ack(Naked, 1)
	b.want("r: 1 s #2 num_pending=0")
	b.sendAck(Ack{Kind: Naked, Seq: 1, Delivery: 3, Deliveries: 2, Delay: int64(time.Second)})
	b.want("")
	b.restart()
	b.pull("r", Request{Batch: 10})
	b.pass(time.Second)
	b.want("r: 1 s #3 num_pending=0")
	b.ack(Acked, 1)
	b.ack(Naked, 1)
	b.want("")
}

func TestMaxDeliver(t *testing.T) {
	b := newBench(t, Config{Ack: AckExplicit, AckWait: time.Second, MaxDeliver: 2, HoldsSpent: true}, subjects(2)...)
	b.pull("r", Request{Batch: 10})
	b.ack(Acked, 2)
	b.pass(time.Minute)
	b.want("r: 1 s #1 num_pending=1", "r: 2 s #1 num_pending=0", "r: 1 s #2 num_pending=0")
	b.wantFloor(3, 2)
	if n := len(b.events); n != 1 || b.events[0].Event != MaxDeliveries || b.events[0].Deliveries != 2 {
		t.Fatalf("events %+v", b.events)
	}
	b.restart()
	if !b.c.Needs(1) || b.c.Needs(2) {
		t.Fatalf("needs 1: %v, 2: %v; want only the one that was never acknowledged", b.c.Needs(1), b.c.Needs(2))
	}
	b.ack(Acked, 1)
	if b.c.Needs(1) {
		t.Fatal("still needed after its acknowledgement")
	}
}

func TestAckAll(t *testing.T) {
	b := newBench(t, Config{Ack: AckAll, MaxAckPending: 3}, subjects(5)...)
	b.pull("r", Request{Batch: 10})
	b.want("r: 1 s #1 num_pending=4", "r: 2 s #1 num_pending=3", "r: 3 s #1 num_pending=2")
	b.ack(Acked, 2)
	b.want("r: 4 s #1 num_pending=1", "r: 5 s #1 num_pending=0")
	b.wantFloor(2, 2)
	b.ack(Acked, 5)
	b.wantFloor(5, 5)
	if len(b.settled) != 5 {
		t.Fatalf("settled %v", b.settled)
	}
}

func TestConfirmations(t *testing.T) {
	b := newBench(t, Config{Ack: AckExplicit}, subjects(2)...)
	b.pull("r", Request{Batch: 1})
	b.told()
	for _, kind := range []AckKind{Working, Termed, Acked} {
		b.sendAck(Ack{Kind: kind, Seq: 1, Delivery: 1, Deliveries: 1, To: "me"})
		b.want("me: confirmed")
	}
	b.sendAck(Ack{Kind: Acked, Seq: 2, Delivery: 2, Deliveries: 1, To: "me"})
	b.want("") // not delivered yet
	b.sendAck(Ack{Kind: AckedNext, Seq: 1, To: "me", Next: &Request{}})
	b.want("me: 2 s #1 num_pending=0")
}

func TestRemovedWhilePending(t *testing.T) {
	b := newBench(t, Config{Ack: AckExplicit, MaxAckPending: 1}, subjects(3)...)
	b.pull("r", Request{Batch: 3})
	b.want("r: 1 s #1 num_pending=2")
	b.remove(1)
	b.want("r: 2 s #1 num_pending=1")
	if b.events[0].Event != Terminated || b.events[0].Reason != removedReason {
		t.Fatalf("events %+v", b.events)
	}
	b.remove(3)
	b.ack(Acked, 2)
	b.want("")
	if info := b.c.Info(b.now); info.NumPending != 0 || info.AckPending != 0 {
		t.Fatalf("info %+v", info)
	}
}

func TestPurgeKeepsPending(t *testing.T) {
	b := newBench(t, Config{Ack: AckExplicit, AckWait: time.Second}, subjects(100)...)
	b.pull("r", Request{Batch: 100})
	if _, err := b.msgs.Purge(store.Purge{Keep: 50}); err != nil {
		t.Fatal(err)
	}
	b.c.Purged(b.now)
	b.wantFloor(50, 50)
	if n := b.c.Info(b.now).AckPending; n != 50 {
		t.Fatalf("%d pending", n)
	}
	if _, err := b.msgs.Purge(store.Purge{}); err != nil {
		t.Fatal(err)
	}
	b.c.Purged(b.now)
	b.wantFloor(100, 100)
}

func TestReset(t *testing.T) {
	b := newBench(t, Config{Ack: AckExplicit}, subjects(3)...)
	b.pull("r", Request{Batch: 3})
	b.ack(Acked, 1)
	b.told()
	if seq := b.c.Reset(0, b.now); seq != 2 {
		t.Fatalf("reset to %d", seq)
	}
	b.pull("r", Request{Batch: 3})
	b.want("r: 2 s #1 num_pending=1", "r: 3 s #1 num_pending=0")
	if info := b.c.Info(b.now); info.Delivered.Delivery != 2 {
		t.Fatalf("delivered %+v", info.Delivered)
	}
}

func TestLastPerSubject(t *testing.T) {
	b := newBench(t, Config{Ack: AckNone}, "a", "b", "a", "c", "b")
	b.state = store.NewMemoryConsumer(nil)
	b.start(Config{Ack: AckExplicit, Filter: store.NewFilter("a", "b")}, DeliverLastPerSubject)
	if n := b.c.Info(b.now).NumPending; n != 2 {
		t.Fatalf("num pending %d", n)
	}
	b.pull("r", Request{Batch: 1})
	b.want("r: 3 a #1 num_pending=1")
	b.restart()
	b.publish("a")
	b.publish("c")
	b.pull("r", Request{Batch: 9})
	b.want("r: 5 b #1 num_pending=1", "r: 6 a #1 num_pending=0")
}

// A reset leaves out the messages that newer ones have replaced meanwhile, also if the consumer began on an empty stream.
func TestResetOfLastPerSubject(t *testing.T) {
	for early := range 2 {
		b := newBench(t, Config{Ack: AckNone}, []string{"a"}[:early]...)
		b.state = store.NewMemoryConsumer(nil)
		b.start(Config{Ack: AckExplicit, LastPerSubject: true}, DeliverLastPerSubject)
		for _, subject := range []string{"a", "b", "c", "b"}[early:] {
			b.publish(subject)
		}
		b.c.Reset(2, b.now)
		b.restart()
		b.pull("r", Request{Batch: 9})
		b.want("r: 3 c #1 num_pending=1", "r: 4 b #1 num_pending=0")
	}
}

func TestPause(t *testing.T) {
	b := newBench(t, Config{Ack: AckExplicit}, subjects(1)...)
	b.c.Pause(b.now+int64(time.Minute), b.now)
	b.pull("r", Request{})
	b.pass(59 * time.Second)
	b.want("")
	b.pass(time.Second)
	b.want("r: 1 s #1 num_pending=0")
}

func TestInactive(t *testing.T) {
	b := newBench(t, Config{Ack: AckExplicit, AckWait: 3 * time.Second, Inactive: 5 * time.Second}, subjects(1)...)
	b.pull("r", Request{Batch: 2})
	b.ack(Acked, 1)
	b.pass(time.Minute) // somebody waits
	b.silent["r"] = true
	if len(b.events) != 0 {
		t.Fatalf("events %+v", b.events)
	}
	b.pass(20 * time.Second)
	if len(b.events) == 0 || b.events[0].Event != Ended {
		t.Fatalf("events %+v", b.events)
	}
}

// A consumer that has delivered more than its stream has, after damage, gets what is published
// with those sequences.
func TestAheadOfStream(t *testing.T) {
	b := newBench(t, Config{Ack: AckExplicit}, "a", "a", "a", "a")
	b.pull("in", Request{Batch: 4})
	kept := store.NewMemory(store.Options{})
	for range 2 {
		if _, err := kept.Append(&store.Message{Subject: []byte("a"), Time: b.now}); err != nil {
			t.Fatal(err)
		}
	}
	b.msgs = kept
	b.restart()
	if at, left := b.state.Delivered(), b.state.NumPending(); at.Stream != 2 || at.Delivery != 4 || left != 2 {
		t.Errorf("the consumer is at %+v with %d pending", at, left)
	}
	before := len(b.got)
	b.pull("in", Request{Batch: 1})
	b.publish("a")
	if len(b.got) != before+1 || b.got[before].seq != 3 {
		t.Errorf("delivered %+v", b.got[before:])
	}
}

// A client that refuses a message again and again, while nobody asks for more, takes no memory.
func TestRefusalsAreBounded(t *testing.T) {
	b := newBench(t, Config{Ack: AckExplicit}, subjects(3)...)
	b.pull("r", Request{Batch: 3})
	for range 10_000 {
		b.sendAck(Ack{Kind: Naked, Seq: 1, Delivery: 1, Deliveries: 1})
		b.sendAck(Ack{Kind: Naked, Seq: 1, Delivery: 1, Deliveries: 1, Delay: int64(time.Hour)})
	}
	if n := len(b.c.pending.again.entries.seqs) + len(b.c.pending.due); n > 500 {
		t.Fatalf("%d entries for one message", n)
	}
	b.sendAck(Ack{Kind: Naked, Seq: 2, Delivery: 2, Deliveries: 1})
	b.sendAck(Ack{Kind: Naked, Seq: 1, Delivery: 1, Deliveries: 1})
	b.told()
	b.pull("r", Request{Batch: 2})
	b.want("r: 2 s #2 num_pending=0", "r: 1 s #2 num_pending=0")
}
