package consumer

import (
	"testing"
	"time"
)

func subjects(n int) []string {
	all := make([]string, n)
	for i := range all {
		all[i] = "s"
	}
	return all
}

func TestPullBatch(t *testing.T) {
	b := newBench(t, Config{Ack: AckExplicit}, subjects(3)...)
	b.pull("r", Request{Batch: 2})
	b.want("r: 1 s #1 num_pending=2", "r: 2 s #1 num_pending=1")
	b.pull("r", Request{Batch: 2})
	b.want("r: 3 s #1 num_pending=0")
	b.publish("s")
	b.want("r: 4 s #1 num_pending=0")
	b.publish("s")
	b.want("")
}

func TestRequestsAreServedInTurn(t *testing.T) {
	b := newBench(t, Config{Ack: AckExplicit})
	b.pull("a", Request{Batch: 2})
	b.pull("b", Request{Batch: 2})
	for range 4 {
		b.publish("s")
	}
	b.want("a: 1 s #1 num_pending=0", "b: 2 s #1 num_pending=0", "a: 3 s #1 num_pending=0", "b: 4 s #1 num_pending=0")
}

func TestPullExpires(t *testing.T) {
	b := newBench(t, Config{Ack: AckExplicit})
	b.pull("late", Request{Batch: 5, MaxBytes: 900, Expires: 2 * time.Second})
	b.pull("soon", Request{Batch: 1, Expires: time.Second})
	b.pass(time.Second)
	b.want("soon: 408 Request Timeout unfilled=1,0")
	b.pass(time.Second)
	b.want("late: 408 Request Timeout unfilled=5,900")
	if n := b.c.Info(b.now).Waiting; n != 0 {
		t.Fatalf("%d requests wait", n)
	}
}

func TestPullNoWait(t *testing.T) {
	b := newBench(t, Config{Ack: AckExplicit})
	b.pull("r", Request{Batch: 10, NoWait: true})
	b.want("r: 404 No Messages")
	b.pull("r", Request{Batch: 10, NoWait: true, Expires: time.Second})
	b.want("")
	b.pass(time.Second)
	b.want("r: 408 Request Timeout unfilled=10,0")
	b.publish("s")
	b.publish("s")
	b.pull("r", Request{Batch: 10, NoWait: true})
	b.want("r: 1 s #1 num_pending=1", "r: 2 s #1 num_pending=0", "r: 404 No Messages")
}

func TestNoWaitAtMaxAckPending(t *testing.T) {
	b := newBench(t, Config{Ack: AckExplicit, MaxAckPending: 2}, subjects(3)...)
	b.pull("r", Request{Batch: 3, NoWait: true, Expires: time.Minute})
	b.want("r: 1 s #1 num_pending=2", "r: 2 s #1 num_pending=1")
	b.ack(Acked, 1)
	b.want("r: 3 s #1 num_pending=0")
}

func TestPullMaxBytes(t *testing.T) {
	b := newBench(t, Config{Ack: AckExplicit}, subjects(3)...)
	b.pull("r", Request{Batch: 1, MaxBytes: 10})
	b.want("r: 409 Message Size Exceeds MaxBytes unfilled=1,10")
	b.pull("r", Request{Batch: 1, MaxBytes: 1000})
	first := b.told()
	size := len("s") + len(b.got[0].ack) + len("payload")
	if want := "r: 1 s #1 num_pending=2\nr: 409 Batch Completed unfilled=0," + itoa(1000-size); first != want {
		t.Fatalf("told\n%s\nwant\n%s", first, want)
	}
}

func itoa(n int) string {
	if n < 10 {
		return string(rune('0' + n))
	}
	return itoa(n/10) + itoa(n%10)
}

func TestPullLimits(t *testing.T) {
	b := newBench(t, Config{Ack: AckExplicit, MaxWaiting: 1, MaxRequestBatch: 5, MaxRequestExpires: time.Second, MaxRequestMaxBytes: 50})
	for _, c := range []struct {
		q    Request
		want string
	}{
		{Request{Batch: 6}, "r: 409 Exceeded MaxRequestBatch of 5"},
		{Request{Expires: time.Minute}, "r: 409 Exceeded MaxRequestExpires of 1s"},
		{Request{MaxBytes: 51}, "r: 409 Exceeded MaxRequestMaxBytes of 50"},
		{Request{Heartbeat: time.Second, Expires: time.Second}, "r: 400 Bad Request - heartbeat value too large"},
		{Request{Bad: "oops"}, "r: 400 Bad Request - oops"},
		{Request{MinPending: 1}, "r: 400 Bad Request - Not a Overflow Priority consumer"},
		{Request{Pin: "x"}, "r: 400 Bad Request - Not a Pinned Client Priority consumer"},
	} {
		b.pull("r", c.q)
		b.want(c.want)
	}
	b.pull("one", Request{Expires: time.Second})
	b.pull("two", Request{Expires: time.Second})
	b.want("two: 409 Exceeded MaxWaiting")
	b.pull("two", Request{Expires: time.Second, Heartbeat: 100 * time.Millisecond})
	b.want("")
	b.now += int64(2 * time.Second) // nobody has looked at the clock since
	b.pull("three", Request{Expires: time.Second})
	b.want("one: 408 Request Timeout unfilled=0,0")
}

func TestRequesterGone(t *testing.T) {
	b := newBench(t, Config{Ack: AckExplicit})
	b.pull("gone", Request{})
	b.pull("there", Request{})
	b.silent["gone"] = true
	b.publish("s")
	b.want("there: 1 s #1 num_pending=0")
}

func TestPullHeartbeats(t *testing.T) {
	b := newBench(t, Config{Ack: AckExplicit})
	b.pull("r", Request{Batch: 2, Expires: 5 * time.Second, Heartbeat: 2 * time.Second})
	b.pass(time.Second)
	b.publish("s")
	b.pass(1999 * time.Millisecond)
	b.want("r: 1 s #1 num_pending=0")
	b.pass(time.Millisecond)
	b.want("r: 100 Idle Heartbeat last=1,1")
	b.pass(2 * time.Second)
	b.want("r: 408 Request Timeout unfilled=1,0")
}

func TestCloseTellsRequests(t *testing.T) {
	b := newBench(t, Config{Ack: AckExplicit})
	b.pull("a", Request{})
	b.pull("b", Request{})
	b.c.Close(409, "Consumer Deleted", false)
	b.want("a: 409 Consumer Deleted", "b: 409 Consumer Deleted")
	b.pull("a", Request{})
	b.want("")
}

func TestOverflow(t *testing.T) {
	b := newBench(t, Config{Ack: AckExplicit, Priority: PriorityOverflow, Groups: []string{"g"}}, subjects(2)...)
	b.pull("r", Request{})
	b.want("r: 400 Bad Request - Priority Group missing")
	b.pull("r", Request{Group: "x"})
	b.want("r: 400 Bad Request - Invalid Priority Group")
	b.pull("r", Request{Group: "g", MinPending: 4})
	b.want("")
	b.publish("s")
	b.want("")
	b.publish("s")
	b.want("r: 1 s #1 num_pending=3")
}

func TestPinned(t *testing.T) {
	b := newBench(t, Config{Ack: AckExplicit, AckWait: time.Hour, Priority: PriorityPinned, Groups: []string{"g"},
		PriorityTimeout: time.Minute}, subjects(2)...)
	b.pull("a", Request{Batch: 1, Group: "g"})
	b.want("a: 1 s #1 num_pending=1 pin=id1")
	b.pull("b", Request{Batch: 1, Group: "g"})
	b.want("")
	b.pull("a", Request{Batch: 5, Group: "g", Pin: "id1"})
	b.want("a: 2 s #1 num_pending=0 pin=id1")
	b.pull("c", Request{Group: "g", Pin: "other"})
	b.want("c: 423 Nats-Pin-Id mismatch")
	b.c.clients.Unpin()
	b.publish("s")
	b.want("b: 3 s #1 num_pending=0 pin=id2")
	b.pass(time.Minute)
	last := b.events[len(b.events)-1]
	if last.Event != Unpinned || last.Reason != "timeout" || last.Pin != "id2" {
		t.Fatalf("last event %+v", last)
	}
	b.pull("plain", Request{Plain: true})
	b.publish("s")
	b.want("a: 423 Nats-Wrong-Pin-Id unfilled=4,0", "plain: 4 s #1 num_pending=0 pin=")
}

func TestPriorityLevels(t *testing.T) {
	b := newBench(t, Config{Ack: AckExplicit, Priority: PriorityLevels, Groups: []string{"g"}})
	b.pull("low", Request{Batch: 5, Group: "g", Priority: 3})
	b.publish("s")
	b.pull("high", Request{Batch: 1, Group: "g", Priority: 1})
	b.publish("s")
	b.publish("s")
	b.want("low: 1 s #1 num_pending=0", "high: 2 s #1 num_pending=0", "low: 3 s #1 num_pending=0")
	b.pull("r", Request{Group: "g", Priority: 10})
	b.want("r: 400 Bad Request - Priority must be between 0 and 9")
}
