package jetstream

import (
	"fmt"
	"math"
	"testing"
	"time"

	"peregrine/jetstream/api"
)

// armed returns the number of timers on all shards, and fails if one of them makes no progress.
func (c *testCore) armed() (n int) {
	for _, s := range c.js.Load().shards {
		done := make(chan bool)
		s.Do(func() {
			held := s.Resources()
			n += held.Timers
			if len(held.Stalled) > 0 {
				c.t.Errorf("no progress: %q", held.Stalled)
			}
			close(done)
		})
		select {
		case <-done:
		case <-time.After(patience):
			c.t.Fatal("a shard is stuck")
		}
	}
	return n
}

// withTimers starts each kind of timer with the duration d, or the shortest one that the rules allow.
func (c *testCore) withTimers(d time.Duration) (consumers []string) {
	beat, until := max(d, 100*time.Millisecond), time.Now().Add(d)
	c.create(api.StreamConfig{Name: "S", Subjects: []string{"s.*"}, DuplicateWindow: beat, AllowMsgTTL: true, AllowMsgSchedules: true,
		AllowAtomic: true})
	c.create(api.StreamConfig{Name: "M", Mirror: &api.StreamSource{Name: "S"}, MaxAge: beat})
	c.ask("s.id", "", "Nats-Msg-Id: x")
	c.ask("s.ttl", "", fmt.Sprint("Nats-TTL: ", max(d, time.Second)))
	c.ask("s.every", "", fmt.Sprint("Nats-Schedule: @every ", max(d, time.Second)), "Nats-Schedule-Target: s.target")
	c.ask("s.batch", "", "Nats-Batch-Id: b", "Nats-Batch-Sequence: 1")
	c.inbox("out")
	for name, cfg := range map[string]api.ConsumerConfig{
		"wait":     {AckPolicy: api.AckExplicit, AckWait: d, MaxDeliver: 9},
		"backoff":  {AckPolicy: api.AckAll, Backoff: []time.Duration{d}, MaxDeliver: 9},
		"expires":  {FilterSubject: "s.none"},
		"paused":   {PauseUntil: &until},
		"inactive": {InactiveThreshold: d},
		"pinned":   {AckPolicy: api.AckExplicit, PriorityPolicy: api.PriorityPinnedClient, PriorityGroups: []string{"g"}, PinnedTTL: d},
		"beat":     {DeliverSubject: "out", Heartbeat: beat},
		"flow":     {DeliverSubject: "out", AckPolicy: api.AckFlowControl},
	} {
		cfg.Durable = name
		c.succeeds(c.call("CONSUMER.CREATE.S."+name, &api.CreateConsumerRequest{Stream: "S", Config: cfg}, nil))
		c.publish(0, "$JS.API.CONSUMER.MSG.NEXT.S."+name, "out",
			fmt.Sprintf(`{"batch":99,"group":"g","expires":%d,"idle_heartbeat":%d}`, beat, beat/2))
		consumers = append(consumers, name)
	}
	return consumers
}

// Shards go on with every kind of timer, in every state of its owner, and at both ends of its range.
func TestTimersInEveryState(t *testing.T) {
	each := func(endpoint, body string) func(*testCore, []string) {
		return func(c *testCore, consumers []string) {
			for _, name := range consumers {
				c.publish(0, apiPrefix+endpoint+name, "", body)
			}
		}
	}
	for state, change := range map[string]func(c *testCore, consumers []string){
		"closed":         func(c *testCore, _ []string) { c.js.Load().Farewell(patience) },
		"deleted":        each("CONSUMER.DELETE.S.", ""),
		"paused":         each("CONSUMER.PAUSE.S.", `{"pause_until":"9999-12-31T23:59:59Z"}`),
		"reset":          each("CONSUMER.RESET.S.", ""),
		"purged":         func(c *testCore, _ []string) { c.succeeds(c.call("STREAM.PURGE.S", nil, nil)) },
		"origin deleted": func(c *testCore, _ []string) { c.succeeds(c.call("STREAM.DELETE.S", nil, nil)) },
		"withdrawn and served again": func(c *testCore, _ []string) {
			c.enable(nil)
			if n := c.armed(); n > 0 {
				c.t.Errorf("%d timers of streams that are not served", n)
			}
			c.enable(c.limits)
		},
	} {
		t.Run(state, func(t *testing.T) {
			for _, d := range []time.Duration{1, math.MaxInt64} {
				c := newTest(t)
				change(c, c.withTimers(d))
				// A pull that expires later than the short timers shows that their time has come.
				c.create(api.StreamConfig{Name: "CLOCK", Storage: api.StorageMemory})
				c.succeeds(c.call("CONSUMER.CREATE.CLOCK.C",
					&api.CreateConsumerRequest{Stream: "CLOCK", Config: api.ConsumerConfig{Durable: "C"}}, nil))
				c.ask("$JS.API.CONSUMER.MSG.NEXT.CLOCK.C", fmt.Sprintf(`{"expires":%d}`, 110*time.Millisecond))
				c.armed()
				for _, name := range []string{"M", "S", "CLOCK"} {
					c.call("STREAM.DELETE."+name, nil, nil)
				}
				if n := c.armed(); n > 0 {
					t.Errorf("%d timers have outlived their owners", n)
				}
			}
		})
	}
}

func (c *testCore) enable(limits *AccountLimits) {
	ready := make(chan error, 1)
	c.js.Load().Enable(c.namespace, limits, func(err error) { ready <- err })
	if err := <-ready; err != nil {
		c.t.Fatal(err)
	}
}

// Dates that nanoseconds cannot hold still lie in the past or in the future.
func TestDatesOutOfRange(t *testing.T) {
	c := newTest(t)
	c.withConsumer()
	for year, want := range map[int]uint64{1500: 3, 2300: 0, 9999: 0} {
		name, at := fmt.Sprint("C", year), time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)
		cfg := api.ConsumerConfig{Durable: name, DeliverPolicy: api.DeliverByStartTime, OptStartTime: &at, PauseUntil: &at}
		var r api.ConsumerInfoResponse
		c.succeeds(c.call("CONSUMER.CREATE.S."+name, &api.CreateConsumerRequest{Stream: "S", Config: cfg}, &r))
		if r.NumPending != want || r.Paused != (want == 0) {
			t.Errorf("year %d: %d messages are left, paused %v", year, r.NumPending, r.Paused)
		}
		if err := c.call("STREAM.MSG.GET.S", &api.MsgGetRequest{StartTime: &at}, nil); (err == nil) != (want > 0) {
			t.Errorf("year %d: a get ends with %v", year, err)
		}
	}
}
