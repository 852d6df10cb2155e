package moving

import (
	"fmt"
	"testing"

	"peregrine/conformance/harness"
)

// These tests move state that only updates or unusual clients produce. The command must copy it, or name it before the pause.

func TestGoingBackAfterUpdates(t *testing.T) {
	t.Parallel()
	ours, back := newSite(t, "").start(harness.Peregrine), newSite(t, "").start(harness.Reference)
	from, to := login(ours, "APP"), login(back, "APP")
	c := connect(t, ours, "APP")
	c.stream("LOWERED", "")
	c.send("LOWERED.x", text(1, 200))
	c.consumer("LOWERED", "a", "")
	c.consumer("LOWERED", "b", "")
	c.api("STREAM.UPDATE.LOWERED", `{"name":"LOWERED","subjects":["LOWERED.>"],"max_msg_size":100,"max_consumers":1}`)
	finish(t, startMigrate(t, from, to), 0, "Both sides are equal", "a new identity")

	c.stream("BRIEF", `,"allow_msg_ttl":true`)
	c.api("STREAM.CREATE.MIRROR", `{"name":"MIRROR","mirror":{"name":"BRIEF"}}`)
	c.send("BRIEF.x", "stays")
	harness.Poll(t, "a copy with a TTL", func() bool {
		c.send("BRIEF.x", "expires", "Nats-TTL", "1s")
		return number(c.state("MIRROR")["messages"]) > 1
	})
	c.await("BRIEF", 1)
	finish(t, startMigrate(t, from, to, "--stream", "MIRROR"), 3, "although this stream keeps them (as things stand now)")
	finish(t, startMigrate(t, from, to, "--stream", "MIRROR", "--accept-loss"), 0, "NOT COPIED: MIRROR")
	connect(t, back, "APP").await("MIRROR", 1)
}

func TestCutoverAfterUpdates(t *testing.T) {
	t.Parallel()
	old := (&trial{t: t, size: 3}).servers(harness.Reference, "").Servers[0]
	ours := newSite(t, "").start(harness.Peregrine)
	c := connect(t, old, "APP")
	c.stream("LOG", `,"num_replicas":3`)
	for _, token := range "ababab" {
		c.send("LOG."+string(token), "")
	}
	c.consumer("LOG", "narrowed", "")
	c.consumer("LOG", "switched", `,"filter_subject":"LOG.a"`)
	first := c.take("LOG", "narrowed", 1)[0]
	for _, name := range []string{"narrowed", "narrowed", "switched", "switched", "switched"} {
		c.take("LOG", name, 1)
	}
	c.consumer("LOG", "narrowed", `,"filter_subject":"LOG.b"`)
	c.consumer("LOG", "switched", `,"filter_subject":"LOG.b"`)
	c.stream("CYCLE", "")
	c.consumer("CYCLE", "push", `,"deliver_subject":"out"`)
	c.api("STREAM.UPDATE.CYCLE", `{"name":"CYCLE","subjects":["out"]}`)
	c.Close()
	from, to := login(old, "APP"), login(ours, "APP")
	flags := withoutEndpoint(t, "--replicas", "1")
	finish(t, startMigrate(t, from, to, flags...), 3, "forms a cycle", `"switched": unacknowledged messages that its filter no longer`)
	finish(t, startMigrate(t, from, to, append(flags, "--accept-loss")...), 0, "NOT COPIED: CYCLE")
	c = connect(t, ours, "APP")
	c.answer(first, "-NAK")
	c.expectDeliveries("LOG", "narrowed", "1#2 4#1 6#1")
}

// The followers take over their consumers on the target while the command compares both sides.
func TestCutoverOfSourcedQueuesAndLatinSubjects(t *testing.T) {
	t.Parallel()
	const queues = 12
	old, ours := newSite(t, "").start(harness.Reference), newSite(t, "").start(harness.Peregrine)
	subjects := []string{"LATIN.caf\xe8", "LATIN.caf\xe9", "LATIN.caf\ufffd"}
	work := func(c *client, total int64) {
		for i := range queues {
			c.send(fmt.Sprintf("Q%d.x", i), "")
		}
		for i := range queues {
			c.await(fmt.Sprint("F", i), total)
		}
		for _, subject := range subjects {
			c.send(subject, "")
		}
	}
	visit(t, old, func(c *client) {
		c.stream("LATIN", `,"max_msgs_per_subject":1`)
		for i := range queues {
			c.stream(fmt.Sprint("Q", i), `,"retention":"workqueue"`)
			c.stream(fmt.Sprint("F", i), fmt.Sprintf(`,"sources":[{"name":"Q%d"}]`, i))
		}
		work(c, 1)
	})
	finish(t, startMigrate(t, login(old, "APP"), login(ours, "APP"), withoutEndpoint(t)...), 0, "The move is complete")
	c := connect(t, ours, "APP")
	work(c, 2)
	c.await("LATIN", int64(len(subjects)))
}

// While a cluster of nats-server starts a restored interest stream, it removes the messages below all ack floors.
func TestGoingBackKeepsFailedMessagesOfAnInterestStream(t *testing.T) {
	t.Parallel()
	ours := newSite(t, "").start(harness.Peregrine)
	back := (&trial{t: t, size: 3}).servers(harness.Reference, "").Servers[0]
	c := connect(t, ours, "APP")
	c.stream("EVENTS", `,"retention":"interest"`)
	c.consumer("EVENTS", "once", `,"max_deliver":1`)
	c.publishMany("EVENTS", 3)
	c.answer(c.take("EVENTS", "once", 1)[0], "-NAK")
	c.answer(c.take("EVENTS", "once", 1)[0], "+ACK")
	c.await("EVENTS", 2)
	finish(t, startMigrate(t, login(ours, "APP"), login(back, "APP"), "--replicas", "3"), 0, "Both sides are equal")
}
