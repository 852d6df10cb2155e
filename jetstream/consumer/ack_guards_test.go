package consumer

import (
	"testing"
	"time"
)

func TestPushConsumerWithASubscriberIsNotInactive(t *testing.T) {
	b := newBench(t, Config{Ack: AckExplicit, DeliverSubject: "d", Inactive: 5 * time.Second})
	b.c.clients.Interest(true, 0, b.now)
	b.pass(time.Minute)
	b.c.clients.Interest(false, 0, b.now)
	b.pass(4 * time.Second)
	if len(b.events) != 0 {
		t.Fatalf("events %+v", b.events)
	}
	b.pass(2 * time.Second)
	if len(b.events) != 1 || b.events[0].Event != Ended {
		t.Fatalf("events %+v", b.events)
	}
}

// Only the time of the stored message tells this ack from one for a namesake of the consumer.
func TestAckThatCannotBeCheckedSettlesNothing(t *testing.T) {
	b := newOutageBench(t, Config{Ack: AckExplicit, AckWait: time.Hour}, DeliverAll, "a", "a", "a")
	b.pull("r", Request{Batch: 1})
	b.wait(time.Second)
	b.during(func() { b.sendAck(Ack{Kind: Acked, Seq: 1, Delivery: 1, Time: int64(time.Hour) + 1}) })
	if _, pending := b.state.Pending(1); !pending {
		t.Error("the message is settled")
	}
}

func TestAckAllMovesTheFloorPastRedeliveries(t *testing.T) {
	b := newBench(t, Config{Ack: AckAll, AckWait: time.Second}, "a")
	b.pull("r", Request{Batch: 2})
	b.pass(1500 * time.Millisecond)
	b.ack(Acked, 1)
	if info := b.c.Info(b.now); info.Delivered.Delivery != 2 || info.AckFloor != info.Delivered || info.LastAck != b.now {
		t.Errorf("info %+v", info)
	}
}
