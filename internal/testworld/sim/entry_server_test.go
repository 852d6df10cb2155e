package sim

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
)

// steadyPublisher publishes to S whatever the answers are, as a busy application does. Its stream has no other publisher.
type steadyPublisher struct {
	ear
	answers []string // by message; empty: none yet
	acked   int
}

// run publishes for a time. Each message may get one answer, and the sequences have no gap, so no refused message is stored.
func (p *steadyPublisher) run(d time.Duration) {
	c := p.scene
	for end := c.Now() + int64(d); c.Now() < end; {
		p.Publish(node.Message{To: "S", Reply: fmt.Sprint("answers.", len(p.answers))})
		p.answers = append(p.answers, "")
		c.Sleep(500 * time.Millisecond)
		for m, err := p.Next(0); err == nil; m, err = p.Next(0) {
			number, _ := strconv.Atoi(m.To[len("answers."):])
			answer := string(m.Header) + string(m.Payload)
			c.require(p.answers[number] == "", "message %d has the answers %q and %q", number, p.answers[number], answer)
			p.answers[number] = answer
			var ack struct{ Seq int }
			if json.Unmarshal(m.Payload, &ack) == nil && ack.Seq != 0 {
				p.acked++
				c.require(ack.Seq == p.acked, "acknowledgement %d has the sequence %d", p.acked, ack.Seq)
			}
		}
	}
}

// succeeds checks that the next publishes are acknowledged, and that all earlier ones have an answer.
func (p *steadyPublisher) succeeds() {
	sent, acked := len(p.answers), p.acked
	p.run(2 * time.Second)
	p.scene.require(p.acked-acked == len(p.answers)-sent, "the last publishes got %q", p.answers[sent:])
	for number, answer := range p.answers {
		p.scene.require(answer != "", "message %d has no answer", number)
	}
}

// The stream stays healthy. Each fault hits only the entry server, which has no replica, and outlasts all of a producer's timeouts.
func TestSteadyPublisherOutlastsAFaultOfItsEntryServer(t *testing.T) {
	const long = 12 * time.Second
	for name, fault := range map[string]func(c *scene, entry, leader *node.Node){
		"late route":   func(c *scene, entry, leader *node.Node) { c.network.DelayRoute(entry, leader, long) },
		"late batches": func(c *scene, entry, leader *node.Node) { c.lateEntries(entry, leader, long) },
		"late results": func(c *scene, entry, leader *node.Node) { c.lateEntries(leader, entry, long) },
		"partition":    func(c *scene, entry, _ *node.Node) { c.away(long, entry) },
		"full disk":    func(_ *scene, entry, _ *node.Node) { entry.FillDisk(0, 2*long) },
		"stuck shard":  func(_ *scene, entry, _ *node.Node) { entry.DelayShard(0, 2*long) },
		"stuck disk": func(c *scene, entry, leader *node.Node) {
			entry.DelayDisk(2 * long)
			leader.Dial(false).Publish(node.Message{To: "$JS.API.STREAM.CREATE.T", Reply: "nobody", Payload: []byte(`{"name":"T"}`)})
		},
		"removal": func(c *scene, entry, _ *node.Node) {
			entry.ExpectRemoval()
			c.demand("SERVER.REMOVE", peer(c.name(entry)), 1, succeeded)
		},
	} {
		for _, before := range []time.Duration{0, time.Second} {
			t.Run(fmt.Sprint(name, " after ", before), func(t *testing.T) {
				play(t, 4, 1, func(c *scene) {
					c.create("S", "file", 3)
					_, members := c.settle("S")
					entry := c.others(members...)[0]
					c.via = members[0]
					p := steadyPublisher{ear: c.ear(entry, "answers.*")}
					p.run(before)
					fault(c, entry, members[0])
					p.run(long + 6*time.Second)
					p.succeeds()
					c.Sleep(long)
				}, roomy, oneEntryLane)
			})
		}
	}
}

// The leader loses its stream to another server, and remains the entry server of its client.
func TestSteadyPublisherOutlastsTheStuckDiskOfItsLeader(t *testing.T) {
	play(t, 3, 1, func(c *scene) {
		c.create("S", "file", 3)
		_, members := c.settle("S")
		p := steadyPublisher{ear: c.ear(members[0], "answers.*")}
		p.run(time.Second)
		members[0].DelayDisk(30 * time.Second)
		p.run(20 * time.Second)
		p.succeeds()
		p.run(15 * time.Second)
		p.succeeds()
	}, roomy)
}

// The entry server sees the interest of the new leader long before it hears of the deletion.
func TestPublishToARecreatedStreamGetsOneAnswer(t *testing.T) {
	play(t, 4, 1, func(c *scene) {
		c.create("S", "file", 3)
		_, members := c.settle("S")
		entry := c.others(members...)[0]
		c.via = members[0]
		c.demand("META.LEADER.STEPDOWN", fmt.Sprintf(`{"placement":{"preferred":%q}}`, members[0].Name()), 1, `"type"`)
		c.Sleep(2 * time.Second)
		p := steadyPublisher{ear: c.ear(entry, "answers.*")}
		c.lateEntries(members[0], entry, 20*time.Second)
		c.call("STREAM.DELETE.S", "", nil)
		c.create("S", "file", 3)
		p.run(25 * time.Second)
		p.succeeds()
	}, roomy, oneEntryLane)
}

// The connection breaks while the entry server passes an open batch to the new leader.
func TestAtomicBatchOutlastsABrokenConnectionToTheNextLeader(t *testing.T) {
	play(t, 4, 3, func(c *scene) {
		c.createForBatches("S", "file")
		_, members := c.settle("S")
		entry := c.others(members...)[0]
		e := c.ear(entry, "answers")
		c.via = entry
		c.send(batched("S", "small", 1, "")) // its record may arrive, and must not count twice
		c.send(batched("S", "large", 1, fmt.Sprintf("Padding: %04000d\r\n", 0)))
		c.via = members[0]
		c.lead("S", members[1])
		c.network.DropLarge(entry, members[1], 4000, 300*time.Millisecond)
		for _, id := range []string{"small", "large"} {
			commit := batched("S", id, 2, "Nats-Batch-Commit: 1\r\n")
			commit.Reply = "answers"
			e.Publish(commit)
		}
		c.Sleep(100 * time.Millisecond)
		for range 30 { // each call breaks about half of the links
			c.network.BreakLinks(entry)
		}
		e.hears(5*time.Second, `"count":2`)
		e.hears(5*time.Second, `"count":2`)
	}, roomy)
}

// slowTransfer starts a leader transfer whose successor cannot commit its first entry for 4 s. The publisher's server has no replica.
func (c *scene) slowTransfer() (p *steadyPublisher, members []*node.Node) {
	c.create("S", "file", 3)
	_, members = c.settle("S")
	p = &steadyPublisher{ear: c.ear(c.others(members...)[0], "answers.*")}
	p.run(time.Second)
	c.askForLeader(members[0].Dial(false), members[1])
	c.require(c.Wait(time.Second, func() bool { return c.logged("is no longer led here") > 0 }), "the transfer has not begun")
	members[1].DelayDisk(4 * time.Second)
	members[2].DelayDisk(4 * time.Second)
	return p, members
}

func TestPublishesWaitForASlowTransfer(t *testing.T) {
	play(t, 4, 12, func(c *scene) {
		p, _ := c.slowTransfer()
		before := p.acked
		p.run(3 * time.Second)
		c.require(p.acked == before, "the transfer was not slow")
		p.run(3 * time.Second)
		c.require(p.acked == len(p.answers), "the publishes got %q", p.answers)
	}, roomy)
}

func TestPublishesDoNotWaitForATransferWithoutAMajority(t *testing.T) {
	play(t, 4, 3, func(c *scene) {
		p, members := c.slowTransfer()
		first := len(p.answers)
		c.network.Partition(members[1:], c.others(members[1:]...), false, 5*time.Second)
		c.Sleep(100 * time.Millisecond)
		p.run(3 * time.Second)
		c.require(strings.HasPrefix(p.answers[first], "NATS/1.0 503"), "the publishes got %q", p.answers)
		p.run(10 * time.Second)
		p.succeeds()
	}, roomy)
}

// The stream always has a leader, so "no responders" would name the wrong cause.
func TestPublishThatExpiresInAStallGetsTheErrorForOverload(t *testing.T) {
	play(t, 4, 3, func(c *scene) {
		c.create("S", "file", 3)
		_, members := c.settle("S")
		entry := c.others(members...)[0]
		p := steadyPublisher{ear: c.ear(entry, "answers.*")}
		p.run(time.Second)
		first := len(p.answers)
		c.lateEntries(entry, members[0], 14*time.Second)
		p.run(11 * time.Second)
		c.askForLeader(members[0].Dial(false), members[1])
		p.run(5 * time.Second)
		c.require(strings.Contains(p.answers[first], "10167"), "the first late publish got %q", p.answers[first])
		p.succeeds()
	}, roomy, oneEntryLane)
}
