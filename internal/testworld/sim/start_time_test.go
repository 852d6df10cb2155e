package sim

import (
	"fmt"
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/jetstream/api"
)

// A consumer, a mirror and a source wait for their start time, although all their leaders end before and after it.
func TestStartTimeInTheFuture(t *testing.T) {
	for _, retention := range []string{"limits", "workqueue"} {
		play(t, 3, 1, func(c *scene) {
			var origin api.StreamInfo
			c.call("STREAM.CREATE.S", `{"name":"S","num_replicas":3,"retention":"`+retention+`"}`, &origin)
			start := fmt.Sprintf(`"opt_start_time":%q`, origin.Time.Add(2*time.Minute).Format(time.RFC3339))
			copies := []string{"COPY"}
			c.call("STREAM.CREATE.COPY", `{"name":"COPY","num_replicas":3,"sources":[{"name":"S",`+start+`}]}`, nil)
			if retention == "limits" {
				copies = append(copies, "M")
				c.call("STREAM.CREATE.M", `{"name":"M","num_replicas":3,"mirror":{"name":"S",`+start+`}}`, nil)
				c.call("CONSUMER.CREATE.S.D",
					`{"stream_name":"S","config":{"durable_name":"D","ack_policy":"explicit","deliver_policy":"by_start_time",`+start+`}}`, nil)
			}
			expect := func(want uint64) {
				c.Sleep(15 * time.Second)
				for _, name := range copies {
					info, _ := c.settle(name)
					c.require(info.State.Msgs == want, "%s has %d messages, want %d", name, info.State.Msgs, want)
				}
				if retention == "limits" {
					var info api.ConsumerInfo
					c.call("CONSUMER.INFO.S.D", "", &info)
					c.require(info.NumPending == want, "%d messages are pending, want %d", info.NumPending, want)
				}
			}
			restart := func() {
				for _, n := range c.nodes {
					n.End(node.Kill)
				}
			}
			c.publish("S", 1, 2)
			expect(0)
			c.publish("S", 3, 4)
			restart()
			c.publish("S", 5, 6)
			expect(0)
			c.Sleep(2 * time.Minute)
			c.publish("S", 7, 8)
			expect(2)
			restart()
			expect(2)
			if retention == "limits" {
				c.consume("S", 7)
			} else {
				origin, _ = c.settle("S")
				c.require(origin.State.Msgs == 6, "the work queue has %d of the 6 earlier jobs", origin.State.Msgs)
			}
			c.require(c.logged("before they were copied") == 0, "the earlier messages count as a gap")
		}, roomy)
	}
}
