package consumer

import (
	"slices"
	"testing"
	"time"
)

func TestTimeoutsKeepTheirDurationsWhenTheClockJumps(t *testing.T) {
	// story returns what happens in each second.
	story := func(cfg Config, jump time.Duration) (told []string) {
		b := newBench(t, cfg, "a", "b")
		b.now += int64(5 * time.Hour)
		if cfg.Push() {
			b.c.clients.Interest(true, 0, b.now)
			b.run()
		} else {
			b.pull("in", Request{Batch: 10, Expires: 20 * time.Second, Heartbeat: 3 * time.Second})
		}
		b.sendAck(Ack{Kind: Naked, Seq: 2, Delivery: 2, Delay: int64(12 * time.Second)})
		b.pass(time.Second)
		b.now += int64(jump)
		b.c.Shift(int64(jump))
		for range 60 {
			b.pass(time.Second)
			if slices.ContainsFunc(b.events, func(a Advisory) bool { return a.Event == Ended }) {
				return append(told, "ended")
			}
			told = append(told, b.told())
		}
		return told
	}
	for _, cfg := range []Config{
		{Ack: AckExplicit, AckWait: 7 * time.Second, Inactive: 10 * time.Second},
		{Ack: AckExplicit, Backoff: []time.Duration{2 * time.Second, 9 * time.Second}, DeliverSubject: "to", Heartbeat: 4 * time.Second},
	} {
		for _, jump := range []time.Duration{time.Hour, -time.Hour} {
			if got, want := story(cfg, jump), story(cfg, 0); !slices.Equal(got, want) {
				t.Errorf("after a jump of %v:\n%q\nwant\n%q", jump, got, want)
			}
		}
	}
}

func TestADeliveryFromTheFutureIsRepeatedAfterARestart(t *testing.T) {
	b := newBench(t, Config{Ack: AckExplicit})
	b.now += int64(time.Hour)
	b.publish("a")
	b.publish("b")
	b.pull("in", Request{Batch: 2})
	b.sendAck(Ack{Kind: Naked, Seq: 2, Delivery: 2, Delay: int64(5 * time.Minute)})
	b.now -= int64(time.Hour)
	b.restart()
	b.told()
	b.pull("in", Request{Batch: 1})
	b.pass(30 * time.Second)
	b.want("in: 1 a #2 num_pending=0")
	b.ack(Acked, 1)
	b.pull("in", Request{Batch: 1})
	b.pass(269 * time.Second)
	b.want()
	b.pass(time.Second)
	b.want("in: 2 b #2 num_pending=0")
}
