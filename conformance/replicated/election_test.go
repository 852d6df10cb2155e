package replicated

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// Publishes without ids are under way when the leader fails, and more come during the election. Nobody repeats one. Each is
// acknowledged, stored once and in order, and reaches each subscriber once.
func TestPublishesOutliveTheirLeader(t *testing.T) {
	for _, fault := range []string{"kill", "freeze", "cut"} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			o := options(4)
			o.Cuttable = fault == "cut"
			cluster := harness.StartCluster(t, o)
			c := connect(t, cluster)
			c.create(`"num_replicas":3`)
			c.current()
			leader := c.leader(theStream)
			others := cluster.All(leader)
			c = c.via(others[0])
			var senders []*sender
			var subscribers []*nats.Subscription
			listening := cluster.All(leader)
			if fault != "kill" {
				listening = cluster.All()
			}
			for _, i := range others {
				senders = append(senders, &sender{client: c.via(i), subject: strconv.Itoa(i), replies: true, open: map[int]time.Time{}})
			}
			for _, i := range listening {
				listener := c.via(i)
				subscribers = append(subscribers, listener.listen("§.*", ""))
				for _, s := range senders {
					harness.Heard(t, listener.nc, s.nc)
				}
			}
			ctx, cancel := context.WithCancel(t.Context())
			var running sync.WaitGroup
			defer func() { cancel(); running.Wait() }()
			for _, s := range senders {
				running.Go(func() { s.run(ctx, 5*time.Millisecond) })
			}
			grows := func() {
				from := c.info().State.Msgs
				c.await("more messages", func() error { return c.differs("true", c.info().State.Msgs > from+100) })
			}
			grows()
			resume := func() {}
			switch fault {
			case "kill":
				cluster.Kill(leader)
			case "freeze":
				resume = cluster.Pause(leader)
			case "cut":
				resume = cluster.Cut(leader)
			}
			defer resume()
			grows()
			resume()
			cancel()
			running.Wait()
			c.checkSenders(senders, subscribers)
		})
	}
}

// checkSenders checks the answers, the stream and the subscribers.
func (c *client) checkSenders(senders []*sender, subscribers []*nats.Subscription) {
	sent := 0
	for _, s := range senders {
		sent += s.sent
	}
	for _, sub := range subscribers {
		next := map[string]int{}
		for range sent {
			m := c.receive(sub)
			c.equal(strconv.Itoa(next[m.Subject]), string(m.Data))
			next[m.Subject]++
		}
	}
	c.await("all answers", func() error {
		for _, s := range senders {
			s.mu.Lock()
			open, failed := slices.Sorted(maps.Keys(s.open)), s.failed
			s.mu.Unlock()
			if len(open) > 0 || len(failed) > 0 {
				return fmt.Errorf("n%s: %d of %d publishes have no answer: %.100s, and %d have failed: %.300s",
					s.subject, len(open), s.sent, fmt.Sprint(open), len(failed), fmt.Sprint(failed))
			}
		}
		return nil
	})
	c.equal(strconv.Itoa(sent), c.info().State.Msgs)
	consumer, err := c.js().OrderedConsumer(c.Context(), c.name, jetstream.OrderedConsumerConfig{})
	c.must(err)
	messages, err := consumer.Messages()
	c.must(err)
	defer messages.Stop()
	next := map[string]int{}
	for range sent {
		m, err := messages.Next(jetstream.NextMaxWait(*patience))
		c.must(err)
		c.equal(strconv.Itoa(next[m.Subject()]), string(m.Data()))
		next[m.Subject()]++
	}
	for _, s := range senders {
		c.Logf("longest wait: %v", s.longest)
	}
}
