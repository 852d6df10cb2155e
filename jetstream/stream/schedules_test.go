package stream

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
	"unsafe"

	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

func scheduling(c *api.StreamConfig) { c.AllowMsgSchedules, c.AllowMsgTTL = true, true }

func (h *harness) at(d time.Duration) string {
	return "Nats-Schedule: @at " + time.Unix(0, h.now+int64(d)).UTC().Format(time.RFC3339)
}

// count is how many messages a subject has.
func (h *harness) count(subject string) (n int) {
	for _, m := range h.stored() {
		if strings.Contains(m+" ", " "+subject+" ") {
			n++
		}
	}
	return n
}

const toTarget = "Nats-Schedule-Target: target"

func TestScheduleOnce(t *testing.T) {
	h := begin(t, scheduling)
	h.pub(`"seq":1`, "s", "body", toTarget, h.at(5*time.Second), "Own: 1", "Nats-Schedule-TTL: 10s", "Nats-Msg-Id: x",
		"Nats-Expected-Last-Sequence: 0")
	if got := h.stored()[0]; !strings.HasSuffix(got, "[Nats-Rollup: sub] body") {
		t.Error("the schedule:", got)
	}
	h.pub("", "other", "")
	h.pass(4*time.Second, time.Second)
	if h.count("target") != 0 {
		t.Error("too early")
	}
	h.pass(time.Second, time.Second)
	h.holds("2 other", "3 target [Own: 1] [Nats-Scheduler: s] [Nats-Schedule-Next: purge] [Nats-TTL: 10s] body")
	h.pass(time.Hour, time.Minute)
	h.holds("2 other")
	if len(h.s.schedules.heap) > 0 {
		t.Error("something is still scheduled")
	}
}

func TestScheduleRepeats(t *testing.T) {
	h := begin(t, scheduling)
	h.pub("", "s", "body", toTarget, "Nats-Schedule: @every 10s", "Nats-Schedule-Rollup: sub", "Nats-Schedule-Source: source")
	h.pass(25*time.Second, time.Second)
	h.holds(h.stored()[0], "3 target [Nats-Scheduler: s] [Nats-Schedule-Next: 2026-12-18T12:00:30Z] [Nats-Rollup: sub] body")
	h.pub("", "source", "new", "X: 1", "Nats-Scheduler-Old: 1")
	h.pass(5*time.Second, time.Second)
	if got := h.stored()[2]; got != "5 target [X: 1] [Nats-Scheduler: s] [Nats-Schedule-Next: 2026-12-18T12:00:40Z] [Nats-Rollup: sub] new" {
		t.Error(got)
	}
	// After a restart it goes on where it was; what was missed is made up for once.
	h.restart()
	h.pass(9*time.Second, time.Second)
	if got := h.stored()[2]; !strings.HasPrefix(got, "5 target") {
		t.Error("too early after a restart:", got)
	}
	h.now += int64(time.Minute)
	h.restart()
	h.pass(time.Second, time.Second)
	if got := h.stored()[2]; !strings.HasPrefix(got, "6 target [X: 1] [Nats-Scheduler: s] [Nats-Schedule-Next: 2026-12-18T12:01:50Z]") {
		t.Error("after a pause:", got)
	}
}

func TestScheduleEnds(t *testing.T) {
	for name, end := range map[string]func(*harness){
		"purge":   func(h *harness) { h.s.Purge(&api.StreamPurgeRequest{Subject: "s"}, h.now, &h.out) },
		"delete":  func(h *harness) { h.s.Delete(&api.MsgDeleteRequest{Seq: 1}, h.now, &h.out) },
		"message": func(h *harness) { h.pub("", "s", "plain") },
		"request": func(h *harness) { h.pub(`"seq":2`, "x", "", "Nats-Schedule-Next: purge", "Nats-Scheduler: s") },
		"replace": func(h *harness) { h.pub("", "s", "", toTarget, h.at(time.Hour)) },
	} {
		h := begin(t, scheduling)
		h.pub("", "s", "", toTarget, "Nats-Schedule: @every 5s")
		end(h)
		h.pass(time.Minute, time.Second)
		if h.count("target") > 0 {
			t.Errorf("%s does not end a schedule: %v", name, h.stored())
		}
	}
	// A message that a schedule publishes on the subject of another schedule replaces that
	// other schedule, as in nats-server 2.15.4.
	h := begin(t, scheduling)
	h.pub("", "s", "", toTarget, "Nats-Schedule: @every 5s")
	h.pub("", "s2", "", "Nats-Schedule-Target: s", h.at(7*time.Second))
	h.pass(20*time.Second, time.Second)
	if n := h.count("target"); n != 1 {
		t.Errorf("%d messages, want 1: %v", n, h.stored())
	}
}

// On a full disk, schedules wait until there is room again. Each is then made up for once.
func TestScheduleWithoutRoom(t *testing.T) {
	h := begin(t, scheduling)
	h.pub("", "s", "once", toTarget, h.at(5*time.Second))
	h.pub("", "s2", "often", toTarget, "Nats-Schedule: @every 5s")
	full := true
	h.s.options.Room = func(_, _ uint64) *api.Error {
		if full {
			return api.ErrInsufficientResources.Err()
		}
		return nil
	}
	h.pass(12*time.Second, time.Second)
	if h.count("target") != 0 {
		t.Fatalf("stored without room: %v", h.stored())
	}
	full = false
	h.pass(2*time.Second, time.Second)
	h.holds(h.stored()[0], "3 target [Nats-Scheduler: s] [Nats-Schedule-Next: purge] once",
		"4 target [Nats-Scheduler: s2] [Nats-Schedule-Next: 2026-12-18T12:00:18Z] often")
}

func TestScheduleRefused(t *testing.T) {
	h := begin(t, func(c *api.StreamConfig) { c.AllowMsgSchedules, c.Subjects = true, []string{"s", "target", "source"} })
	every := "Nats-Schedule: @every 5s"
	for _, c := range []struct {
		code  int
		lines []string
	}{
		{10189, []string{toTarget, "Nats-Schedule: @every 999ms"}},
		{10189, []string{toTarget, "Nats-Schedule: 0 0 0 30 2 *"}},
		{10189, []string{toTarget, every, "Nats-Schedule-Time-Zone: Europe/Berlin"}},
		{10223, []string{toTarget, "Nats-Schedule: @daily", "Nats-Schedule-Time-Zone: Nowhere"}},
		{10223, []string{toTarget, "Nats-Schedule: @daily", "Nats-Schedule-Time-Zone:"}},
		{10190, []string{every}},
		{10190, []string{every, "Nats-Schedule-Target: s"}},
		{10190, []string{every, "Nats-Schedule-Target: *"}},
		{10190, []string{every, "Nats-Schedule-Target: elsewhere"}},
		{10203, []string{every, toTarget, "Nats-Schedule-Source: target"}},
		{10203, []string{every, toTarget, "Nats-Schedule-Source: s"}},
		{10203, []string{every, toTarget, "Nats-Schedule-Source: elsewhere"}},
		{10192, []string{every, toTarget, "Nats-Schedule-Rollup: all"}},
		{10192, []string{every, toTarget, "Nats-Rollup: all"}},
		{10191, []string{every, toTarget, "Nats-Schedule-TTL: x"}},
		{10166, []string{every, toTarget, "Nats-Schedule-TTL: 5s"}},
		{10212, []string{"Nats-Schedule-Next: purge"}},
		{10212, []string{"Nats-Schedule-Next: purge", "Nats-Scheduler: s"}},
		{10212, []string{"Nats-Schedule-Next: purge", "Nats-Scheduler: *"}},
		{10212, []string{"Nats-Schedule-Next: 2030-01-01T00:00:00Z", "Nats-Scheduler: source"}},
		{10212, []string{"Nats-Scheduler: source"}},
	} {
		h.pub(fmt.Sprint(c.code), "s", "", c.lines...)
	}
	h.pub("", "source", "plain")
	h.pub("10212", "s", "", "Nats-Schedule-Next: purge", "Nats-Scheduler: source")
	h.pub(`"seq":2`, "s", "", "Nats-Schedule-Next: purge", "Nats-Scheduler: target")

	h = begin(t, nil)
	h.pub("10188", "s", "", toTarget, every)
	h.pub("10188", "s", "", toTarget, "Nats-Schedule: nonsense")
	h.pub("10188", "s", "", "Nats-Schedule-Next: purge", "Nats-Scheduler: x")
}

// Many schedules that are replaced leave nothing behind.
func TestScheduleReplacedOften(t *testing.T) {
	h := begin(t, scheduling)
	for range 10_000 {
		h.pub("", "s", "", toTarget, h.at(time.Hour))
	}
	if n := len(h.s.schedules.heap); n > 1024 {
		t.Errorf("%d entries for one schedule", n)
	}
	for i := range 3000 {
		h.pub("", fmt.Sprint("s.", i), "", toTarget, h.at(time.Duration(1+i%50)*time.Minute))
	}
	h.pass(time.Hour, time.Minute)
	if n := h.count("target"); n != 3001 {
		t.Errorf("%d messages, want 3001", n)
	}
}

// A schedule takes at most 32 bytes beside its message and its subject.
func TestScheduleMemory(t *testing.T) {
	const n = 1_000_000
	var q schedules
	for i := range int64(n) {
		q.add(dueAt{at: i})
	}
	each := float64(cap(q.heap)) * float64(unsafe.Sizeof(dueAt{})) / n
	t.Logf("%.1f bytes each", each)
	if each > 32 {
		t.Fail()
	}
}

// With interest retention, the scheduler needs a schedule, whatever the consumers do.
func TestScheduleOutlivesInterest(t *testing.T) {
	h := begin(t, func(c *api.StreamConfig) { scheduling(c); c.Retention = api.RetentionInterest })
	join := func(filter string) *Member {
		m, err := h.s.Add(&idleConsumer{}, []string{filter}, false, h.now)
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	h.pub(`"seq":1`, "s", "body", toTarget, h.at(5*time.Second))
	reader := join("s")
	if err := errors.Join(h.s.Settled(reader, 1, h.now, &h.out), h.s.Drop(reader, h.now, &h.out)); err != nil {
		t.Fatal(err)
	}
	h.pass(time.Second, time.Second)
	join("target")
	h.pass(5*time.Second, time.Second)
	h.holds("2 target [Nats-Scheduler: s] [Nats-Schedule-Next: purge] body")
}

// idleConsumer needs all messages.
type idleConsumer struct{}

func (*idleConsumer) Stored(store.Seq, int64)  {}
func (*idleConsumer) Removed(store.Seq, int64) {}
func (*idleConsumer) Passed(store.Seq, int64)  {}
func (*idleConsumer) Purged(int64)             {}
func (*idleConsumer) Oldest() store.Seq        { return 0 }
func (*idleConsumer) Needs(store.Seq) bool     { return true }

func TestLargeSchedulesTakeTurns(t *testing.T) {
	h := begin(t, scheduling)
	for _, subject := range []string{"s", "s2"} {
		h.pub("", subject, strings.Repeat("x", tickScheduleBytes), toTarget, h.at(5*time.Second))
	}
	h.now += int64(5 * time.Second)
	for want := 1; want <= 2; want++ {
		if more, err := h.s.Tick(h.now, &h.out); err != nil || h.count("target") != want || (want == 1 && !more) {
			t.Fatalf("tick %d: %d copies, more: %v, error %v", want, h.count("target"), more, err)
		}
	}
}
