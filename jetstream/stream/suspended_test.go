package stream

import (
	"fmt"
	"testing"

	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// visitedConsumer has no client, needs the messages from a sequence on, and counts the calls that cost time for each message.
type visitedConsumer struct {
	calls *int
	from  store.Seq
}

func (c *visitedConsumer) Stored(store.Seq, int64)          { *c.calls++ }
func (c *visitedConsumer) Removed(store.Seq, int64)         { *c.calls++ }
func (c *visitedConsumer) Passed(store.Seq, int64)          { *c.calls++ }
func (c *visitedConsumer) Wake()                            {}
func (c *visitedConsumer) Purged(int64)                     {}
func (c *visitedConsumer) Oldest() store.Seq                { return c.from }
func (c *visitedConsumer) Suspend(uint64) (store.Seq, bool) { return 0, true }

func (c *visitedConsumer) Needs(seq store.Seq) bool {
	*c.calls++
	return seq >= c.from
}

func addCounting(t *testing.T, s *Stream, c *visitedConsumer, filters ...string) *Member {
	t.Helper()
	m, err := s.Add(c, filters, false, 0)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// I3
func TestPublishVisitsNoIdleConsumer(t *testing.T) {
	for _, retention := range []api.Retention{api.RetentionLimits, api.RetentionInterest} {
		h := begin(t, func(c *api.StreamConfig) {
			c.MaxMsgs = 10
			c.Retention = retention
		})
		calls := 0
		for i := range 1000 {
			addCounting(t, h.s, &visitedConsumer{calls: &calls}, []string{"", "a", "*", fmt.Sprint("other.", i)}[i%4])
		}
		for range 100 {
			h.pub("seq", "a", "")
		}
		calls = 0
		for range 100 {
			h.pub("seq", "a", "")
		}
		if msgs, _ := h.s.messages.Held(); calls != 0 || msgs != 10 {
			t.Errorf("%v: 100 publishes have made %d calls and left %d messages, want 0 and 10", retention, calls, msgs)
		}
	}
}

func TestRollupVisitsOnlyMatchingConsumers(t *testing.T) {
	h := begin(t, nil)
	calls := 0
	for i := range 1000 {
		addCounting(t, h.s, &visitedConsumer{calls: &calls}, fmt.Sprint("a.", i))
	}
	before := h.s.messages.Steps()
	if _, err := h.s.applyPurge("a.7", 0, 0, h.now); err != nil {
		t.Fatal(err)
	}
	if steps := h.s.messages.Steps() - before; calls != 1 || steps > 1000 {
		t.Errorf("%d calls and %d steps, want 1 call and less than a step for each consumer", calls, steps)
	}
}

func TestAcknowledgementAsksTheSlowestConsumerFirst(t *testing.T) {
	h := begin(t, func(c *api.StreamConfig) { c.Retention = api.RetentionInterest })
	const consumers, messages = 100, 20
	calls := 0
	var fast *Member
	for range consumers {
		fast = addCounting(t, h.s, &visitedConsumer{calls: &calls, from: messages + 1})
	}
	addCounting(t, h.s, &visitedConsumer{calls: &calls})
	for range messages {
		h.pub("seq", "a", "")
	}
	calls = 0
	for seq := range store.Seq(messages) {
		if err := h.s.Settled(fast, seq+1, h.now, new(Effects)); err != nil {
			t.Fatal(err)
		}
	}
	if msgs, _ := h.s.messages.Held(); calls > consumers+messages || msgs != messages {
		t.Errorf("%d calls and %d messages, want at most %d and %d", calls, msgs, consumers+messages, messages)
	}
}
