package replicated

import (
	"errors"
	"fmt"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// Server 0 hangs. It has a replica, a member of a queue group, the only member of another group, and a plain subscriber.
func TestSilentServerGetsNoRequests(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, options(3))
	c := connect(t, cluster, 1)
	c.create(`"allow_direct":true`)
	c.durable("C", "")
	c.publish("a", "value")
	c.lead(theStream, 0)
	c.current()
	silent, sound := c.via(0), c.via(2)
	shared, working := silent.listen("work", "workers"), sound.listen("work", "workers")
	waiting := []*nats.Subscription{silent.listen("rare", "workers"), silent.listen("news", "")}
	harness.Heard(t, silent.nc, c.nc)
	harness.Heard(t, sound.nc, c.nc)

	resume := cluster.Pause(0)
	defer resume()
	c.await("another leader", func() error {
		if c.leader(theStream) == 0 {
			return errors.New("n0 leads")
		}
		return nil
	})
	c.await("server 1 to avoid server 0", func() error { return c.burst("$JS.API.DIRECT.GET.§.§.a") })
	const count = 40
	for range count {
		c.must(c.nc.Publish("work", nil))
	}
	for range count {
		c.receive(working)
	}
	c.must(c.nc.Publish("rare", nil))
	c.must(c.nc.Publish("news", nil))

	resume()
	for _, sub := range waiting {
		c.receive(sub)
	}
	c.await("work for the server that is back", func() error {
		c.must(c.nc.Publish("work", nil))
		n, _, _ := shared.Pending()
		return c.differs("true", n > 0)
	})
}

// burst sends many requests, and fails if one has no answer.
func (c *client) burst(subject string) error {
	for i := range 40 {
		if _, err := c.nc.RequestMsg(c.message(subject, ""), attempt); err != nil {
			return fmt.Errorf("request %d: %w", i, err)
		}
	}
	return nil
}
