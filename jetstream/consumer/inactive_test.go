package consumer

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// The inactive threshold counts from the last deadline of a pending message, whatever has set that deadline.
func TestPendingMessageKeepsConsumerActive(t *testing.T) {
	const threshold = 5 * time.Second
	delay := func(b *bench) {
		b.sendAck(Ack{Kind: Naked, Seq: 1, Delivery: 1, Deliveries: 1, Delay: int64(time.Hour)})
	}
	cases := []struct {
		name     string
		act      func(*bench)
		deadline time.Duration // after act
	}{
		{"delivery", func(*bench) {}, time.Minute},
		{"NAK delay", delay, time.Hour},
		{"progress", func(b *bench) {
			b.pass(50 * time.Second)
			b.ack(Working, 1)
		}, time.Minute},
		{"ack during a NAK delay", func(b *bench) {
			delay(b)
			b.pass(10 * time.Minute)
			b.ack(Acked, 1)
		}, 0},
	}
	for _, c := range cases {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprint(c.name, "/restart=", restart), func(t *testing.T) {
				b := newBench(t, Config{Ack: AckExplicit, AckWait: time.Minute, Inactive: threshold}, subjects(2)...)
				ended := func() bool {
					return slices.ContainsFunc(b.events, func(a Advisory) bool { return a.Event == Ended })
				}
				b.pull("r", Request{Batch: 2})
				c.act(b)
				if restart {
					b.restart()
				}
				b.pass(c.deadline + threshold - time.Second)
				if ended() {
					t.Fatal("the consumer ended too early")
				}
				b.pass(2 * time.Second)
				if !ended() {
					t.Error("the consumer has not ended")
				}
			})
		}
	}
}
