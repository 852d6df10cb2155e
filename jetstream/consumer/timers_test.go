package consumer

import (
	"fmt"
	"math"
	"testing"
	"time"
)

// timerSources start one kind of timer for the duration d. Its end sends something to a client, or an
// advisory.
var timerSources = map[string]func(t *testing.T, d time.Duration) *bench{
	"ack wait": func(t *testing.T, d time.Duration) *bench {
		return delivered(t, Config{Ack: AckExplicit, AckWait: d, MaxDeliver: 1})
	},
	"backoff": func(t *testing.T, d time.Duration) *bench {
		return delivered(t, Config{Ack: AckAll, Backoff: []time.Duration{d}, MaxDeliver: 1})
	},
	"delay": func(t *testing.T, d time.Duration) *bench {
		b := delivered(t, Config{Ack: AckExplicit, MaxDeliver: 1})
		b.sendAck(Ack{Kind: Naked, Seq: 1, Delivery: 1, Delay: int64(d)})
		return b
	},
	"delay without a wait": func(t *testing.T, d time.Duration) *bench {
		b := delivered(t, Config{Ack: AckExplicit, Backoff: []time.Duration{0}, MaxDeliver: 1})
		b.sendAck(Ack{Kind: Naked, Seq: 1, Delivery: 1, Delay: int64(d)})
		return b
	},
	"expires": func(t *testing.T, d time.Duration) *bench {
		b := newBench(t, Config{})
		b.pull("a", Request{Batch: 1, Expires: d})
		return b
	},
	"pull heartbeat": func(t *testing.T, d time.Duration) *bench {
		b, every := newBench(t, Config{}), max(d/2, 1)
		b.pull("a", Request{Batch: 1, Expires: 2 * every, Heartbeat: every})
		return b
	},
	"push heartbeat": func(t *testing.T, d time.Duration) *bench {
		b := newBench(t, Config{DeliverSubject: "d", Heartbeat: max(d, time.Second)})
		b.c.clients.Interest(true, 0, b.now)
		return b
	},
	"inactive pull": func(t *testing.T, d time.Duration) *bench {
		return delivered(t, Config{Ack: AckExplicit, AckWait: d, Inactive: max(d, time.Second)})
	},
	"inactive push": func(t *testing.T, d time.Duration) *bench {
		return newBench(t, Config{DeliverSubject: "d", Inactive: max(d, time.Second)})
	},
	"pin": func(t *testing.T, d time.Duration) *bench {
		b := newBench(t, Config{Priority: PriorityPinned, Groups: []string{"g"}, PriorityTimeout: d}, "s")
		b.pull("a", Request{Batch: 1, Group: "g"})
		return b
	},
	"pause": func(t *testing.T, d time.Duration) *bench {
		b := newBench(t, Config{})
		b.c.Pause(b.now+min(int64(d), math.MaxInt64-b.now), b.now)
		return b
	},
}

func delivered(t *testing.T, cfg Config) *bench {
	b := newBench(t, cfg, "s")
	b.pull("a", Request{Batch: 1})
	return b
}

// ownerStates change a consumer while its timer runs.
var ownerStates = map[string]func(b *bench){
	"running":   func(*bench) {},
	"closed":    func(b *bench) { b.c.Close(409, "", false) },
	"paused":    func(b *bench) { b.c.Pause(math.MaxInt64, b.now) },
	"reset":     func(b *bench) { b.c.Reset(0, b.now) },
	"restarted": func(b *bench) { b.restart() },
	"updated": func(b *bench) {
		cfg := *b.c.Config()
		cfg.AckWait = max(cfg.AckWait-1, 1)
		b.c.Update(&cfg, b.c.Start(), b.now)
	},
	"purged": func(b *bench) {
		if _, err := b.msgs.Compact(9); err != nil {
			b.t.Fatal(err)
		}
		b.c.Purged(b.now)
	},
}

// No timer names a time that a tick has handled; pass fails then. Short timers end, and no timer at the
// upper end of the range does.
func TestTimersInEveryState(t *testing.T) {
	for source, start := range timerSources {
		for state, change := range ownerStates {
			for _, d := range []time.Duration{1, time.Second, math.MaxInt64 - time.Hour, math.MaxInt64 - 1, math.MaxInt64} {
				t.Run(fmt.Sprint(source, "/", state, "/", int64(d)), func(t *testing.T) {
					b := start(t, d)
					b.log, b.events = nil, nil
					change(b)
					b.run()
					b.pass(time.Minute)
					switch ended := len(b.log)+len(b.events) > 0; {
					case ended && (d > time.Minute || state == "closed"):
						t.Errorf("a timer has fired: %q %+v", b.log, b.events)
					case !ended && d < time.Minute && state == "running":
						t.Error("no timer has fired")
					case d > time.Minute && state == "restarted" && b.c.pending.spent > 0:
						t.Error("a delayed message counts as spent")
					}
				})
			}
		}
	}
}

// Deliveries that flow control acknowledges have no deadline, whatever happens to the consumer.
func TestFlowDeliveriesHaveNoTimer(t *testing.T) {
	for state, change := range ownerStates {
		t.Run(state, func(t *testing.T) {
			b := newBench(t, Config{DeliverSubject: "d", Ack: AckFlow, FlowControl: true, Heartbeat: time.Second, MaxAckPending: 9}, "s", "s")
			b.c.clients.Interest(true, 0, b.now)
			b.run()
			b.sendAck(Ack{Kind: Naked, Seq: 2, Delivery: 2, Delay: 1})
			change(b)
			moved := *b.c.Config()
			moved.DeliverSubject = "e"
			b.c.Update(&moved, b.c.Start(), b.now)
			b.run()
			b.pass(time.Minute)
		})
	}
}

// The lowest rate with the largest messages still lets the first message leave.
func TestLowestRate(t *testing.T) {
	b := newBench(t, Config{DeliverSubject: "d", RateBits: 1, BurstBytes: math.MaxInt32}, "s")
	b.c.clients.Interest(true, 0, b.now)
	b.run()
	b.pass(time.Minute)
	b.want("d: 1 s #1 num_pending=0")
}

// The first heartbeat of any request ends a no_wait request that MaxAckPending holds up.
func TestNoWaitEndsWithTheTimer(t *testing.T) {
	b := newBench(t, Config{Ack: AckExplicit, MaxAckPending: 1}, "s", "s", "s", "s", "s", "s")
	b.pull("a", Request{Batch: 4, NoWait: true, Expires: 2 * time.Second, Heartbeat: 500 * time.Millisecond})
	b.pass(400 * time.Millisecond)
	b.ack(Acked, 1) // a delivery puts the heartbeat off
	b.pull("b", Request{Batch: 1, NoWait: true, Expires: time.Second})
	b.pass(400 * time.Millisecond)
	b.want("a: 1 s #1 num_pending=5", "a: 2 s #1 num_pending=4")
	b.pass(100 * time.Millisecond)
	b.want("a: 404 No Messages")
	b.pass(time.Second)
	b.want("b: 408 Request Timeout unfilled=1,0")
}

// The time without use begins when the last request has expired.
func TestExpiryCountsAsUse(t *testing.T) {
	b := newBench(t, Config{Inactive: 3 * time.Second})
	b.pull("a", Request{Batch: 1, Expires: 11 * time.Second})
	b.pass(13 * time.Second)
	if len(b.events) > 0 {
		t.Errorf("too early: %+v", b.events)
	}
	b.pass(time.Second)
	if len(b.events) != 1 || b.events[0].Event != Ended {
		t.Errorf("events %+v", b.events)
	}
}
