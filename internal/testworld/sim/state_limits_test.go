package sim

import (
	"fmt"
	"strings"
	"testing"

	"peregrine/internal/testworld/sim/node"
	"peregrine/jetstream/api"
)

// pull takes messages without an acknowledgement until there are no more, and returns the subjects for their acknowledgements.
func (c *scene) pull(stream, consumer string) (replies []string) {
	for {
		m, problem := c.try(node.Message{To: "$JS.API.CONSUMER.MSG.NEXT." + stream + "." + consumer,
			Payload: []byte(`{"batch":1,"expires":100000000}`)}, nil)
		if problem != "" {
			return replies
		}
		replies = append(replies, m.Reply)
	}
}

// The consumers of a stream stop taking messages before their state outgrows a checkpoint. One without pending messages goes on.
func TestPendingMessagesOfAStreamAreLimited(t *testing.T) {
	play(t, 3, 2, func(c *scene) {
		c.create("S", "file", 1)
		c.addConsumer("S", "E")
		c.publish("S", 1, 30)
		taken := c.pull("S", "D")
		c.require(len(taken) == 10, "D has %d pending messages", len(taken))
		c.require(c.logged("limit of 10 unacknowledged messages") == 1, "%d warnings", c.logged("limit of 10 unacknowledged"))
		other := c.pull("S", "E")
		c.require(len(other) == 1, "E has %d pending messages", len(other))

		// The state is too large for replicas, until enough messages are acknowledged.
		c.insist(scaling("S", "file", 3))
		c.await(func() string {
			var info api.StreamInfo
			if answer := c.call("STREAM.INFO.S", "", &info); !strings.Contains(string(answer.Payload), "11 unacknowledged messages") {
				return string(answer.Payload)
			}
			return ""
		})
		for _, reply := range append(taken[:8], other...) {
			c.insist(node.Message{To: reply})
		}
		members := c.rest("S")
		c.lead("S", members[1]) // a new leader counts the stored state
		taken = c.pull("S", "D")
		c.require(len(taken) == 3, "D has taken %d messages beside its 2", len(taken))
		c.call("CONSUMER.DELETE.S.D", "", nil)
		other = c.pull("S", "E")
		c.require(len(other) == 5, "E has %d pending messages", len(other))
	}, func(s *node.Settings) { s.Pending, s.ReplicatedPending = 10, 5 })
}

func TestConfigurationsOfAStreamsConsumersAreLimited(t *testing.T) {
	play(t, 3, 1, func(c *scene) {
		put := func(name string, size int) (problem string) {
			_, problem = c.try(node.Message{To: "$JS.API.CONSUMER.CREATE.S." + name, Payload: fmt.Appendf(nil,
				`{"stream_name":"S","config":{"durable_name":%q,"ack_policy":"explicit","description":%q}}`, name, strings.Repeat("d", size))}, nil)
			return problem
		}
		c.create("S", "file", 3)
		c.settle("S")
		c.require(put("A", 2000)+put("B", 3000) == "", "a consumer below the limit is refused")
		for _, name := range []string{"A", "NEW"} {
			problem := put(name, 2001)
			c.require(strings.Contains(problem, "their limit of 4000 bytes"), "%s beyond the limit: %q", name, problem)
		}
		c.require(put("B", 0) == "", "a smaller configuration is refused")
		c.require(put("NEW", 100) == "", "the room is not free again")
	}, func(s *node.Settings) { s.Definitions = 4000 })
}
