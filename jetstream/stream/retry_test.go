package stream

import (
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/outage"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// onDisk is a stream in files in which each message has a block of its own.
type onDisk struct {
	*harness
	disk  *outage.Disk
	files *store.Messages
}

func beginOnDisk(t *testing.T, change func(*api.StreamConfig)) onDisk {
	h, disk := begin(t, change), outage.New()
	messages, _, err := store.Open(store.Options{BlockBytes: 1}, store.Files{FS: disk, Dir: "s"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(messages.Close)
	h.s.messages = &messages.Writer
	h.restart()
	return onDisk{h, disk, messages}
}

// during runs f while the messages so far, and the indexes of all but the last one, are unavailable.
func (h onDisk) during(f func()) {
	h.t.Helper()
	m := h.files
	m.Checkpoints().Request()
	for j := m.Work(); j != nil; j = m.Work() {
		j.Run()
		m.Finish(j)
	}
	m.Trim(0)
	m.Trim(0)
	h.disk.Down.Store(true)
	f()
	h.disk.Down.Store(false)
	if h.disk.Refused.Swap(0) == 0 || m.Stopped() != nil {
		h.t.Fatalf("nothing was read, or the store has stopped: %v", m.Stopped())
	}
}

func TestScheduleSurvivesAnOutage(t *testing.T) {
	h := beginOnDisk(t, scheduling)
	h.pub(`"seq":1`, "s", "body", toTarget, h.at(time.Second))
	h.during(func() { h.pass(5*time.Second, time.Second) })
	h.pass(2*time.Second, time.Second)
	h.holds("2 target [Nats-Scheduler: s] [Nats-Schedule-Next: purge] body")
}

func TestScheduleWaitsForItsSource(t *testing.T) {
	h := beginOnDisk(t, scheduling)
	h.pub(`"seq":1`, "source", "value")
	h.during(func() {
		h.pub(`"seq":2`, "s", "fallback", toTarget, h.at(time.Second), "Nats-Schedule-Source: source")
		h.pass(5*time.Second, time.Second)
	})
	h.pass(2*time.Second, time.Second)
	h.holds("1 source value", "3 target [Nats-Scheduler: s] [Nats-Schedule-Next: purge] value")
}

func TestClockIsSetBackDuringAnOutage(t *testing.T) {
	h := beginOnDisk(t, scheduling)
	h.pub("", "s", "", toTarget, "Nats-Schedule: @every 10s")
	h.during(func() {
		h.now -= int64(time.Hour)
		h.s.Shift(-int64(time.Hour), h.now)
		h.pass(time.Second, time.Second)
	})
	h.pass(15*time.Second, time.Second)
	if n := h.count("target"); n != 1 {
		t.Errorf("the schedule has fired %d times", n)
	}
}

// A publisher gets an error that says nothing about the stored messages, and may try again.
func TestPublishersDuringAnOutage(t *testing.T) {
	const storeFailed = `"err_code":10077`
	h := beginOnDisk(t, func(c *api.StreamConfig) { c.AllowMsgCounter = true })
	h.pub(`"val":"2"`, "n", "", "Nats-Incr: 2")
	h.during(func() { h.pub(storeFailed, "n", "", "Nats-Incr: 3") })
	h.pub(`"val":"5"`, "n", "", "Nats-Incr: 3")

	h = beginOnDisk(t, scheduling)
	h.pub(`"seq":1`, "plain", "")
	h.during(func() { h.pub(storeFailed, "a", "", "Nats-Scheduler: plain", "Nats-Schedule-Next: purge") })
	h.holds("1 plain")
}

func TestGetsDuringAnOutage(t *testing.T) {
	h := beginOnDisk(t, nil)
	h.pub("", "a", "")
	h.pub("", "b", "")
	at := time.Unix(0, h.now)
	h.during(func() {
		for _, r := range []api.MsgGetRequest{
			{Seq: 1}, {LastFor: "a"}, {StartTime: &at}, {StartTime: &at, Batch: 2},
			{MultiLast: []string{"a"}}, {MultiLast: []string{"a"}, UpToTime: &at},
		} {
			if _, status := Direct(&h.s.messages.Queries, &r, 1<<20); !strings.Contains(status, " 500 ") {
				t.Errorf("%+v: %q", r, status)
			}
		}
		if _, err := Find(&h.s.messages.Queries, &api.MsgGetRequest{Seq: 1}); err == nil || err.Code != api.ErrStreamGeneral {
			t.Error(err)
		}
	})
}

// Messages that no consumer needs go after the outage.
func TestRetentionSurvivesAnOutage(t *testing.T) {
	settle := func(h onDisk, m *Member) error { return h.s.Settled(m, 1, h.now, &h.out) }
	drop := func(h onDisk, _ *Member) error { h.s.Recheck(); return nil }
	for _, c := range []struct {
		retention api.Retention
		release   func(onDisk, *Member) error
		left      []string
	}{
		{api.RetentionWorkQueue, settle, []string{"2 b"}},
		{api.RetentionInterest, settle, []string{"2 b"}},
		{api.RetentionInterest, drop, nil},
	} {
		h := beginOnDisk(t, func(config *api.StreamConfig) { config.Retention = c.retention })
		m, err := h.s.Add(&quietConsumer{}, nil, false, h.now)
		if err != nil {
			t.Fatal(err)
		}
		h.pub("", "a", "")
		h.pub("", "b", "")
		h.during(func() {
			if err := c.release(h, m); err != nil {
				t.Fatal(err)
			}
			h.pass(time.Second, time.Second)
			if next := h.s.NextTick(); next <= h.now || next > h.now+retryPause {
				t.Errorf("the next tick is in %v", time.Duration(next-h.now))
			}
		})
		h.pass(time.Second, time.Second)
		h.holds(c.left...)
	}
}

// passedConsumer remembers where a purge has moved it.
type passedConsumer struct {
	quietConsumer
	below store.Seq
}

func (c *passedConsumer) Passed(below store.Seq, _ int64) { c.below = below }

func TestPurgeMovesNoConsumerPastUnavailableMessages(t *testing.T) {
	h, c := beginOnDisk(t, nil), &passedConsumer{}
	if _, err := h.s.Add(c, []string{"a.*"}, false, h.now); err != nil {
		t.Fatal(err)
	}
	for _, subject := range []string{"a.1", "a.1", "b"} {
		h.pub("", subject, "")
	}
	h.during(func() { h.s.tellPassed("a.*", store.NewFilter("a.*"), h.now) })
	if c.below > 1 {
		t.Errorf("the consumer was moved to %d", c.below)
	}
}
