package consumer

import (
	"testing"
	"time"
)

func TestPush(t *testing.T) {
	b := newBench(t, Config{Ack: AckExplicit, DeliverSubject: "d", Heartbeat: time.Second, AckWait: time.Minute}, subjects(2)...)
	b.run()
	b.pass(5 * time.Second)
	b.want("") // nobody listens
	b.c.clients.Interest(true, 0, b.now)
	b.run()
	b.want("d: 1 s #1 num_pending=1", "d: 2 s #1 num_pending=0")
	b.pass(time.Second)
	b.want("d: 100 Idle Heartbeat last=2,2")
	b.pull("r", Request{})
	b.want("r: 409 Consumer is push based")
	cfg := *b.c.Config()
	cfg.DeliverSubject = "e"
	b.c.Update(&cfg, b.c.Start(), b.now)
	b.c.clients.Interest(true, 0, b.now)
	b.run()
	b.want("e: 1 s #2 num_pending=0", "e: 2 s #2 num_pending=0")
}

func TestFlowControl(t *testing.T) {
	b := newBench(t, Config{Ack: AckNone, DeliverSubject: "d", Heartbeat: time.Second, FlowControl: true})
	b.c.clients.Interest(true, 0, b.now)
	b.c.clients.push.window = 100 // as if messages were large
	for range 9 {
		b.publish("s")
	}
	b.want("d: 1 s #1 num_pending=0", "d: 2 s #1 num_pending=0", "d: 100 FlowControl Request reply=$JS.FC.S.C.id1", "d: 3 s #1 num_pending=0")
	b.pass(time.Second)
	b.want("d: 100 Idle Heartbeat last=3,3 stalled=$JS.FC.S.C.id1")
	b.c.FlowControl("$JS.FC.S.C.id1", 0, b.now)
	b.run()
	if got := b.told(); got == "" {
		t.Fatal("nothing follows the response")
	}
}

func TestAcknowledgedByFlowControl(t *testing.T) {
	b := newBench(t, Config{Ack: AckFlow, DeliverSubject: "d", Heartbeat: time.Second, FlowControl: true, MaxAckPending: 2}, subjects(3)...)
	b.c.clients.Interest(true, 0, b.now)
	b.run()
	b.want("d: 1 s #1 num_pending=2", "d: 2 s #1 num_pending=1", "d: 100 FlowControl Request reply=$JS.FC.S.C.id1")
	b.c.FlowControl("$JS.FC.S.C.id1", 2, b.now)
	b.run()
	b.want("d: 3 s #1 num_pending=0")
	b.pass(time.Second)
	b.want("d: 100 Idle Heartbeat last=3,3", "d: 100 FlowControl Request reply=$JS.FC.S.C.id2")
}

// With a long heartbeat, the last messages of a burst are acknowledged after a second all the same.
func TestEndOfBurstIsAcknowledged(t *testing.T) {
	b := newBench(t, Config{Ack: AckFlow, DeliverSubject: "d", Heartbeat: time.Minute, FlowControl: true, MaxAckPending: 9}, "s")
	b.c.clients.Interest(true, 0, b.now)
	b.run()
	b.want("d: 1 s #1 num_pending=0")
	b.pass(time.Second)
	b.want("d: 100 FlowControl Request reply=$JS.FC.S.C.id1")
	b.c.FlowControl("$JS.FC.S.C.id1", 1, b.now)
	b.pass(59 * time.Second)
	b.want()
	b.pass(time.Second)
	b.want("d: 100 Idle Heartbeat last=1,1")
}

func TestRateLimit(t *testing.T) {
	b := newBench(t, Config{Ack: AckNone, DeliverSubject: "d", RateBits: 8 * 400, BurstBytes: 100}, subjects(100)...)
	b.c.clients.Interest(true, 0, b.now)
	b.run()
	b.pass(2 * time.Second)
	size := 0
	for _, d := range b.got {
		size += len(d.ack) + len("s") + len("payload")
	}
	if size < 800 || size > 1000 {
		t.Fatalf("%d bytes in 2 s at 400 a second", size)
	}
}

func TestHigherRateLimitCountsAtOnce(t *testing.T) {
	cfg := Config{Ack: AckNone, DeliverSubject: "d", RateBits: 1, BurstBytes: 10}
	b := newBench(t, cfg, subjects(3)...)
	b.c.clients.Interest(true, 0, b.now)
	b.run()
	before, faster := len(b.got), *b.c.cfg
	faster.RateBits = 1 << 20
	b.c.Update(&faster, b.c.Start(), b.now)
	b.run()
	b.pass(time.Second)
	if before != 1 || len(b.got) != 3 {
		t.Fatalf("%d messages before the update, and %d after it", before, len(b.got))
	}
}

func TestReplayOriginal(t *testing.T) {
	b := newBench(t, Config{}, subjects(1)...)
	b.now += int64(3 * time.Second)
	b.publish("s")
	b.now += int64(time.Hour)
	b.state.Clear()
	b.start(Config{Ack: AckNone, DeliverSubject: "d", Original: true}, DeliverAll)
	b.c.clients.Interest(true, 0, b.now)
	b.run()
	b.want("d: 1 s #1 num_pending=1")
	b.pass(2 * time.Second)
	b.want("")
	b.pass(time.Second)
	b.want("d: 2 s #1 num_pending=0")
	b.publish("s")
	b.want("d: 3 s #1 num_pending=0")
}
