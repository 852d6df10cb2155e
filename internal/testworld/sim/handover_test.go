package sim

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
)

// requireOrder checks that most messages are acknowledged, and in the order in which they were sent.
func (f *flow) requireOrder() {
	last := 0
	for number, m := range f.answers {
		var ack struct{ Seq int }
		if json.Unmarshal(m.Payload, &ack) == nil && ack.Seq != 0 {
			f.require(ack.Seq > last, "message %d has the sequence %d, after %d", number, ack.Seq, last)
			last = ack.Seq
		}
	}
	f.require(last > len(f.answers)/2, "only %d of %d messages are stored", last, len(f.answers))
}

// beginTransfer asks the leader of the stream S to step down.
func (c *scene) beginTransfer(to *node.Node) {
	c.call("STREAM.LEADER.STEPDOWN.S", fmt.Sprintf(`{"placement":{"preferred":%q}}`, to.Name()), nil)
}

// While the publisher's server has no route to the leader, only the successor gets its publishes. The leader gets the later ones.
func TestRouteThatReconnectsDuringATransferKeepsTheOrder(t *testing.T) {
	for _, gap := range []time.Duration{0, 20 * time.Millisecond, 200 * time.Millisecond} {
		t.Run(gap.String(), func(t *testing.T) {
			play(t, 4, 6, func(c *scene) {
				c.create("S", "file", 3)
				_, members := c.settle("S")
				leader, successor := members[0], members[1]
				entry := c.others(members...)[0]
				c.via = leader
				f := c.newFlow(entry)
				f.run(20*time.Millisecond, 5*time.Millisecond)
				c.network.BreakRoute(entry, leader)
				f.run(gap, 5*time.Millisecond)
				c.network.Delay(members[2:], []*node.Node{successor}, 400*time.Millisecond) // this prolongs the transfer
				c.beginTransfer(successor)
				f.run(2*time.Second, 5*time.Millisecond)
				f.listen(3 * time.Second)
				f.requireOrder()
				_, members = c.settle("S")
				c.require(members[0] == successor, "%s leads, want %s", members[0].Name(), successor.Name())
			}, unnumbered)
		})
	}
}

// The publisher's server hears of the successor's new subscription before it hears of the leader's.
func TestSubjectThatIsAddedDuringATransferKeepsTheOrder(t *testing.T) {
	const config = `{"name":"S","subjects":[%s],"num_replicas":3}`
	play(t, 4, 12, func(c *scene) {
		c.call("STREAM.CREATE.S", fmt.Sprintf(config, `"old"`), nil)
		_, members := c.settle("S")
		leader, successor := members[0], members[1]
		entry := c.others(members...)[0]
		c.via = leader
		f := c.newFlow(entry)
		c.network.Delay(members[2:], []*node.Node{successor}, 400*time.Millisecond) // this prolongs the transfer
		c.beginTransfer(successor)
		c.Sleep(50 * time.Millisecond)
		c.network.Delay([]*node.Node{leader}, []*node.Node{entry}, 200*time.Millisecond)
		update := node.Message{To: "$JS.API.STREAM.UPDATE.S", Reply: "unread", Payload: fmt.Appendf(nil, config, `"old","S"`)}
		leader.Dial(false).Publish(update)
		f.run(2*time.Second, 5*time.Millisecond)
		f.listen(3 * time.Second)
		f.requireOrder()
	}, unnumbered)
}
