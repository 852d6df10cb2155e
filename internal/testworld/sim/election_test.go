package sim

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/jetstream/api"
)

// A flow publishes numbered messages without ids to the stream S, and never repeats one.
type flow struct {
	*scene
	conn    *node.Conn
	sentAt  []int64 // by number, from 0
	answers []node.Message
	longest time.Duration // wait for an answer
}

func (c *scene) newFlow(via *node.Node) *flow {
	f := &flow{scene: c, conn: via.Dial(false)}
	f.conn.Subscribe("_INBOX.flow.*")
	c.Sleep(10 * time.Millisecond) // the other servers hear of the inbox
	return f
}

// run publishes a message in each period for a time.
func (f *flow) run(d, period time.Duration) {
	for end := f.Now() + int64(d); f.Now() < end; f.listen(period) {
		number := strconv.Itoa(len(f.sentAt))
		f.sentAt, f.answers = append(f.sentAt, f.Now()), append(f.answers, node.Message{})
		f.conn.Publish(node.Message{To: "S", Reply: "_INBOX.flow." + number, Payload: []byte(number)})
	}
}

// listen takes answers for a time.
func (f *flow) listen(d time.Duration) {
	for end := f.Now() + int64(d); f.Now() < end; {
		m, err := f.conn.Next(time.Duration(end - f.Now()))
		if err != nil {
			return
		}
		number, _ := strconv.Atoi(strings.TrimPrefix(m.To, "_INBOX.flow."))
		f.require(f.answers[number].To == "", "message %d has a second answer: %s%s", number, m.Header, m.Payload)
		f.answers[number], f.longest = m, max(f.longest, time.Duration(f.Now()-f.sentAt[number]))
	}
}

// heard returns the payloads that a subscriber has got.
func heard(conn *node.Conn) (payloads []string) {
	for {
		m, err := conn.Next(time.Millisecond)
		if err != nil {
			return payloads
		}
		payloads = append(payloads, string(m.Payload))
	}
}

// Publishes are under way at the fault, and more come during the election. Each one is stored once, in order, and acknowledged.
func TestPublishesOutliveTheirLeader(t *testing.T) {
	const away = 6 * time.Second
	for _, fault := range []struct {
		name  string
		floor time.Duration
		do    func(*scene, *node.Node)
	}{
		{"kill", time.Second, func(_ *scene, n *node.Node) { n.Outage(node.Kill, away) }},
		{"stop", time.Second, func(_ *scene, n *node.Node) { n.Outage(node.Stop, away) }},
		{"freeze", 2 * time.Second, func(_ *scene, n *node.Node) { n.Pause(away) }},
		{"cut", 2 * time.Second, func(c *scene, n *node.Node) { c.network.Partition([]*node.Node{n}, c.others(n), false, away) }},
		// The subscribers bring publishes to the next leader before the client's server knows it.
		{"cut, and late news", 2500 * time.Millisecond, func(c *scene, n *node.Node) {
			c.network.Partition([]*node.Node{n}, c.others(n, c.via), false, away)
			c.After(400*time.Millisecond, func() {
				c.network.Partition([]*node.Node{n}, []*node.Node{c.via}, false, away)
				c.network.Delay(c.others(n, c.via), []*node.Node{c.via}, 450*time.Millisecond)
			})
		}},
		{"cut, last from the client", 2500 * time.Millisecond, func(c *scene, n *node.Node) {
			c.network.Partition([]*node.Node{n}, c.others(n, c.via), false, away)
			c.After(400*time.Millisecond, func() { c.network.Partition([]*node.Node{n}, []*node.Node{c.via}, false, away) })
		}},
	} {
		for _, place := range []string{"follower", "no replica"} {
			t.Run(fault.name+", client on "+place, func(t *testing.T) {
				play(t, 4, 1, func(c *scene) {
					c.create("S", "file", 3)
					_, members := c.settle("S")
					c.via = members[1]
					if place != "follower" {
						c.via = c.others(members...)[0]
					}
					subscribers := []*node.Conn{members[1].Dial(false), members[2].Dial(false)}
					for _, conn := range subscribers {
						conn.Subscribe("S")
					}
					f := c.newFlow(c.via)
					f.run(20*time.Millisecond, 500*time.Microsecond)
					fault.do(c, members[0])
					f.run(2500*time.Millisecond, 25*time.Millisecond)
					f.listen(away)
					for number, m := range f.answers {
						var ack struct{ Seq int }
						c.require(json.Unmarshal(m.Payload, &ack) == nil && ack.Seq == number+1, "message %d has the answer %q %q", number,
							m.Header, m.Payload)
					}
					c.require(f.longest < fault.floor, "a publish has waited for %v", f.longest)
					t.Log(f.longest)
					info, _ := c.settle("S")
					c.require(int(info.State.Msgs) == len(f.answers), "%d messages are stored, and %d were sent", info.State.Msgs, len(f.answers))
					for _, conn := range subscribers {
						got := heard(conn)
						c.require(len(got) == len(f.answers) && got[len(got)-1] == fmt.Sprint(len(got)-1), "a subscriber has got %v", got)
					}
				})
			})
		}
	}
}

func TestPublishesWaitOnlyBrieflyWithoutAMajority(t *testing.T) {
	play(t, 3, 1, func(c *scene) {
		c.create("S", "file", 3)
		_, members := c.settle("S")
		c.via = members[1]
		members[0].Outage(node.Kill, 10*time.Second)
		members[2].Outage(node.Kill, 10*time.Second)
		c.Sleep(100 * time.Millisecond)
		f := c.newFlow(c.via)
		f.run(3*time.Second, 100*time.Millisecond)
		for number, m := range f.answers {
			c.require(strings.HasPrefix(string(m.Header), "NATS/1.0 503"), "message %d has the answer %q %q", number, m.Header, m.Payload)
		}
		c.require(f.longest > time.Second && f.longest < 2500*time.Millisecond, "a publish has waited for %v", f.longest)
		info, _ := c.settle("S")
		c.require(info.State.Msgs == 0, "%d messages are stored after \"no responders\"", info.State.Msgs)
	})
}

// The client's server reaches all others, so it passes each publish to both the former and the new leader.
func TestFormerLeaderRefusesNoStoredMessage(t *testing.T) {
	playBothPaths(t, 4, 2, func(c *scene) {
		c.create("S", "file", 3)
		_, members := c.settle("S")
		c.via = c.others(members...)[0]
		f := c.newFlow(c.via)
		c.network.Partition(members[:1], members[1:], false, 20*time.Second)
		f.run(6*time.Second, 10*time.Millisecond)
		f.listen(3 * time.Second)
		stored := map[string]bool{}
		for seq := 1; ; seq++ {
			var got struct{ Message api.StoredMsg }
			if _, problem := c.try(node.Message{To: "$JS.API.STREAM.MSG.GET.S", Payload: fmt.Appendf(nil, `{"seq":%d}`, seq)}, &got); problem != "" {
				break
			}
			c.require(!stored[string(got.Message.Data)], "message %s is stored twice", got.Message.Data)
			stored[string(got.Message.Data)] = true
		}
		c.require(len(stored) > 0, "the new leader has stored nothing")
		for number, m := range f.answers {
			refused := len(m.Header) > 0 || strings.Contains(string(m.Payload), "error")
			c.require(!refused || !stored[strconv.Itoa(number)], "message %d is stored, and has the answer %q %q", number, m.Header, m.Payload)
		}
	}, func(s *node.Settings) { s.Uncommitted = 1 << 10 })
}
