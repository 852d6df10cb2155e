package sim

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
	"peregrine/jetstream/api"
)

// Each kind of delay gets seeds of its own, because one delay of minutes outlasts the load of a run.
func TestDelaysOfMinutes(t *testing.T) {
	for i, counted := range []string{"delayed connection", "delayed goroutine", "delayed disk"} {
		t.Run(counted, func(t *testing.T) { focus(t, counted, Options{Servers: 3, faults: delayFaults[i : i+1]}) })
	}
}

// A onceSender publishes numbered messages to the stream S without ids, and never repeats one.
type onceSender struct {
	*scene
	conn  *node.Conn
	inbox string
	seqs  []int // by number; 0: no acknowledgement
}

// sendOnce connects a sender to each node.
func (c *scene) sendOnce() (senders []*onceSender) {
	for i, n := range c.nodes {
		s := &onceSender{scene: c, conn: n.Dial(false), inbox: fmt.Sprintf("_INBOX.once%d.", i)}
		s.conn.Subscribe(s.inbox + "*")
		senders = append(senders, s)
	}
	c.Sleep(10 * time.Millisecond)
	return senders
}

// send publishes many messages at once.
func (s *onceSender) send() {
	for range 12 {
		reply := s.inbox + strconv.Itoa(len(s.seqs))
		s.conn.Publish(node.Message{To: "S", Reply: reply, Payload: []byte(reply)})
		s.seqs = append(s.seqs, 0)
	}
}

// collect reads the acknowledgements, checks their order, and returns their number.
func (s *onceSender) collect() (acked int) {
	for m, err := s.conn.Next(0); err == nil; m, err = s.conn.Next(0) {
		var ack struct{ Seq int }
		number, _ := strconv.Atoi(m.To[len(s.inbox):])
		if json.Unmarshal(m.Payload, &ack) == nil && ack.Seq != 0 {
			s.require(s.seqs[number] == 0 || s.seqs[number] == ack.Seq, "%s has the sequences %d and %d", m.To, s.seqs[number], ack.Seq)
			s.seqs[number] = ack.Seq
		}
	}
	seqs := slices.DeleteFunc(slices.Clone(s.seqs), func(seq int) bool { return seq == 0 })
	s.require(slices.IsSorted(seqs), "the messages of %s have the sequences %v", s.inbox, s.seqs)
	return len(seqs)
}

// during lets the senders publish for a time.
func (c *scene) during(d, interval time.Duration, senders []*onceSender) {
	for end := c.Now() + int64(d); c.Now() < end; c.Sleep(interval) {
		for _, s := range senders {
			s.send()
		}
	}
}

// storedOnce checks that no message is stored twice. With complete, each one must be stored and acknowledged.
func (c *scene) storedOnce(senders []*onceSender, complete bool) {
	c.Sleep(c.Excused() + 10*time.Second)
	info, _ := c.settle("S")
	sent, acked := 0, 0
	for _, s := range senders {
		sent, acked = sent+len(s.seqs), acked+s.collect()
	}
	stored := int(info.State.Msgs) - 1 // without the message of the setup
	c.require(acked <= stored && stored <= sent && (!complete || acked == sent), "sent %d, acknowledged %d, stored %d", sent, acked, stored)
}

// leadWithMessage creates S, lets a node lead it, and stores one message.
func (c *scene) leadWithMessage(n *node.Node) {
	c.create("S", "file", 3)
	c.lead("S", n)
	c.publish("S", 1, 1)
}

// askForLeader requests a step-down, and does not wait for it.
func (c *scene) askForLeader(via *node.Conn, n *node.Node) {
	via.Publish(node.Message{To: "$JS.API.STREAM.LEADER.STEPDOWN.S", Reply: "_INBOX.nobody",
		Payload: fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, n.Name())})
}

// Any route is late by seconds or minutes, from any moment of two step-downs on. Half of the runs have subscribers, which bring each
// message to all servers.
func TestStepDownsBesideALateRoute(t *testing.T) {
	playBothPaths(t, 3, 8, func(c *scene) {
		r, first := c.Random("script"), c.nodes[0]
		c.leadWithMessage(first)
		if r.Percent(50) {
			for _, n := range c.nodes {
				n.Dial(false).Subscribe("S")
			}
		}
		senders, operator := c.sendOnce(), first.Dial(false)
		// An entry server's first batch waits for a round trip on the route, and is rejected if that takes 10 s.
		c.during(8*time.Millisecond, 4*time.Millisecond, senders)
		from := r.IntN(3)
		late := virtual.Pick(r, 9*time.Second, 2*time.Minute)
		c.After(r.Duration(time.Millisecond, 40*time.Millisecond), func() {
			c.network.DelayRoute(c.nodes[from], c.nodes[(from+r.Between(1, 2))%3], late)
		})
		c.during(20*time.Millisecond, 4*time.Millisecond, senders)
		for _, next := range []*node.Node{c.nodes[1], first} {
			c.askForLeader(operator, next)
			c.during(30*time.Millisecond, 4*time.Millisecond, senders)
			c.during(2*time.Second, 500*time.Millisecond, senders)
		}
		c.storedOnce(senders, true)
	}, roomy)
}

// A subscriber brings the messages to a follower, on a route that is minutes late. The leader stores them and fails.
func TestElectedLeaderDropsLateCopies(t *testing.T) {
	playBothPaths(t, 3, 3, func(c *scene) {
		leader, next, origin := c.nodes[0], c.nodes[1], c.nodes[2]
		c.leadWithMessage(leader)
		next.Dial(false).Subscribe("S")
		senders := c.sendOnce()
		c.network.DelayRoute(origin, next, 2*time.Minute)
		c.during(50*time.Millisecond, 10*time.Millisecond, senders[2:])
		c.Sleep(time.Second)
		c.via = next
		for c.leaderOf("S") != next {
			c.leaderOf("S").Outage(node.Kill, 2*time.Second)
			c.Sleep(5 * time.Second)
		}
		before := senders[1].collect()
		senders[1].send()
		c.Sleep(time.Second)
		c.require(senders[1].collect() > before, "the late route stops the publishers of other servers")
		c.storedOnce(senders, false)
	}, roomy)
}

func (c *scene) leaderOf(stream string) *node.Node {
	var info api.StreamInfo
	c.call("STREAM.INFO."+stream, "", &info)
	return c.node(info.Cluster.Leader)
}

func balancing(s *node.Settings) { s.BalanceDelay = 2 * time.Second }

// The leader was chosen by an operator, and gets a fiftieth of the time.
func TestSlowLeaderHandsOver(t *testing.T) {
	play(t, 3, 2, func(c *scene) {
		slow := c.nodes[0]
		c.leadWithMessage(slow)
		senders := c.sendOnce()
		c.via = c.nodes[1]
		slow.Throttle(0.02)
		c.during(25*time.Second, time.Second, senders)
		c.require(c.leaderOf("S") != slow, "the slow server still leads")
		leaders := c.logged("new stream leader")
		slow.Throttle(1)
		c.storedOnce(senders, true)
		c.require(c.logged("new stream leader") == leaders, "the leader has changed again")
	}, roomy, balancing)
}

func TestLeadersStayIfAllServersAreSlow(t *testing.T) {
	play(t, 3, 2, func(c *scene) {
		c.leadWithMessage(c.nodes[0])
		leaders := c.logged("new stream leader")
		for _, n := range c.nodes {
			n.Throttle(0.02)
		}
		c.Sleep(2 * time.Minute)
		c.require(c.logged("lacks processor time") == 3, "%d servers find themselves slow", c.logged("lacks processor time"))
		changes := c.logged("new stream leader") - leaders
		c.require(changes == 0, "the leader has changed %d times", changes)
		for _, n := range c.nodes {
			n.Throttle(1)
		}
	}, roomy, balancing)
}
