package sim

import (
	"fmt"
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
)

// lateEntries delays the only connection for entries in one direction. It carries batches and results.
func (c *scene) lateEntries(from, to *node.Node, d time.Duration) {
	c.network.DelayEntries(from, to, 0, d)
}

func oneEntryLane(s *node.Settings) { s.EntryLanes = 1 }

func TestRequestsFollowThePublishesOfTheirClient(t *testing.T) {
	play(t, 3, 1, func(c *scene) {
		c.create("S", "file", 1)
		leader := c.leaderOf("S")
		entry := c.others(leader)[0]
		e := c.ear(entry, "answers")
		for number, request := range []struct{ subject, body, want string }{
			{"CONSUMER.MSG.NEXT.S.D", `{"batch":1,"no_wait":true}`, "message 0"},
			{"DIRECT.GET.S", `{"last_by_subj":"S"}`, "message 1"},
			{"STREAM.PURGE.S", "", `"purged":3`},
		} {
			c.lateEntries(entry, leader, 300*time.Millisecond)
			e.Publish(node.Message{To: "S", Payload: fmt.Append(nil, "message ", number)})
			e.Publish(node.Message{To: "$JS.API." + request.subject, Reply: "answers", Payload: []byte(request.body)})
			e.hears(time.Second, request.want)
		}
	}, roomy, oneEntryLane)
}

func TestRequestFailsRatherThanOvertakeItsClientsPublish(t *testing.T) {
	play(t, 3, 1, func(c *scene) {
		c.create("S", "file", 1)
		leader := c.leaderOf("S")
		entry := c.others(leader)[0]
		e, other := c.ear(entry, "answers"), c.ear(entry, "others")
		e.Publish(node.Message{To: "S", Reply: "answers"})
		e.hears(time.Second, `"seq":1`)
		c.lateEntries(entry, leader, 3*time.Second)
		e.Publish(node.Message{To: "S"})
		e.Publish(node.Message{To: "$JS.API.STREAM.PURGE.S", Reply: "answers"})
		other.Publish(node.Message{To: "$JS.API.STREAM.INFO.S", Reply: "others"})
		e.hears(3*time.Second, "earlier publishes of this connection")
		other.hears(5*time.Second, `"first_seq":1`)
	}, roomy, oneEntryLane)
}

// The subscription and the copy take routes, which are late. The publish and its result do not.
func TestRepublishedCopyFindsANewSubscriptionAndPrecedesItsPubAck(t *testing.T) {
	play(t, 3, 1, func(c *scene) {
		c.call("STREAM.CREATE.S", `{"name":"S","num_replicas":3,"republish":{"src":"S","dest":"copy"}}`, nil)
		leader := c.leaderOf("S")
		entry := c.others(leader)[0]
		e := c.ear(entry, "answers")
		publish := node.Message{To: "S", Reply: "answers", Payload: []byte("text")}
		e.Publish(publish)
		e.hears(time.Second, `"seq":1`)
		c.network.DelayRoute(entry, leader, 300*time.Millisecond)
		e.Subscribe("copy")
		for _, ack := range []string{`"seq":2`, `"seq":3`} {
			e.Publish(publish)
			e.hears(time.Second, "text")
			e.hears(time.Second, ack)
			c.network.DelayRoute(leader, entry, 300*time.Millisecond)
		}
	}, roomy)
}

// The only replica stores a publish, and restarts before its result has arrived.
func TestPublishIsNotResentToAStreamThatHasLostItsResults(t *testing.T) {
	play(t, 3, 1, func(c *scene) {
		c.create("S", "file", 1)
		leader := c.leaderOf("S")
		entry := c.others(leader)[0]
		e := c.ear(entry, "answers")
		publish := node.Message{To: "S", Reply: "answers"}
		e.Publish(publish)
		e.hears(time.Second, `"seq":1`)
		c.lateEntries(leader, entry, 5*time.Second)
		e.Publish(publish)
		c.Sleep(200 * time.Millisecond)
		leader.Outage(node.Kill, 100*time.Millisecond)
		c.Sleep(10 * time.Second)
		e.Publish(publish)
		e.hears(time.Second, `"seq":3`)
		c.require(c.logged("may lack 1 publishes") == 1, "the log does not report the unknown outcome")
	}, roomy, oneEntryLane, func(s *node.Settings) { s.SyncInterval = 0 })
}

// The results are committed, but their connection is late. All replicas then restart, so only the disks have these results.
func TestResultsOutliveARestartOfAllReplicas(t *testing.T) {
	play(t, 4, 2, func(c *scene) {
		c.createForBatches("S", "file")
		_, members := c.settle("S")
		entry := c.others(members...)[0]
		e := c.ear(entry, "answers")
		publish := func(reply, lines string) {
			e.Publish(node.Message{To: "S", Reply: reply, Header: []byte("NATS/1.0\r\n" + lines + "\r\n\r\n")})
		}
		const batch = "Nats-Batch-Id: b\r\nNats-Batch-Sequence: "
		publish("answers", batch+"1")
		e.hears(time.Second, "")
		c.lateEntries(members[0], entry, 5*time.Second)
		publish("answers", "Nats-Expected-Last-Sequence: 1") // it would succeed after the next one
		publish("answers", "Other: header")
		publish("", batch+"2")
		c.Sleep(200 * time.Millisecond)
		for _, n := range members {
			n.Outage(node.PowerCut, 100*time.Millisecond)
		}
		e.hears(10*time.Second, "wrong last sequence: 0")
		e.hears(time.Second, `"seq":1}`)
		publish("answers", batch+"3\r\nNats-Batch-Commit: 1")
		e.hears(time.Second, `"seq":4,"batch":"b","count":3`)
	}, roomy, oneEntryLane)
}

// Without a majority, messages without a reply subject wait until the queue is full. Their client is read all the time.
func TestQueueOfALeaderlessStreamIsBounded(t *testing.T) {
	play(t, 3, 1, func(c *scene) {
		c.create("S", "file", 3)
		_, members := c.settle("S")
		e := c.ear(members[1], "answers")
		c.away(20*time.Second, members[0], members[2])
		const sent = 100
		for range sent {
			e.Publish(node.Message{To: "S", Payload: make([]byte, 4<<10)})
			c.Sleep(10 * time.Millisecond)
		}
		e.Publish(node.Message{To: "S", Reply: "answers"})
		e.hears(5*time.Second, "503")
		c.require(c.logged("dropped a message") > 0, "the log names no dropped message")
		c.Sleep(30 * time.Second)
		info, _ := c.settle("S")
		c.require(info.State.Msgs > 0 && info.State.Msgs < sent, "%d of %d messages are stored", info.State.Msgs, sent)
	}, roomy, func(s *node.Settings) { s.CreditDivisor = 128 })
}
