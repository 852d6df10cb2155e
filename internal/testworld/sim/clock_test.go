package sim

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/jetstream/api"
)

// createLocks creates a stream whose messages live for 20 s, and a consumer that repeats them after 3 s.
func (c *scene) createLocks(replicas int) {
	c.call("STREAM.CREATE.L", fmt.Sprintf(`{"name":"L","subjects":["L"],"num_replicas":%d,"max_age":20000000000}`, replicas), nil)
	c.call("CONSUMER.CREATE.L.D", `{"stream_name":"L","config":{"durable_name":"D","ack_policy":"explicit","ack_wait":3000000000}}`, nil)
}

// delivers reports whether the consumer of createLocks has a message now.
func (c *scene) delivers() bool {
	_, problem := c.try(node.Message{To: "$JS.API.CONSUMER.MSG.NEXT.L.D", Payload: []byte(`{"batch":1,"no_wait":true}`)}, nil)
	return problem == ""
}

func (c *scene) locks() api.StreamState {
	var info api.StreamInfo
	c.call("STREAM.INFO.L", "", &info)
	return info.State
}

func eachJump(t *testing.T, servers int, script func(c *scene, jump time.Duration)) {
	for _, jump := range []time.Duration{time.Hour, -time.Hour} {
		t.Run(jump.String(), func(t *testing.T) { play(t, servers, 1, func(c *scene) { script(c, jump) }) })
	}
}

func TestOneWrongClockInAClusterOnlyCausesWarnings(t *testing.T) {
	eachJump(t, 3, func(c *scene, jump time.Duration) {
		c.createLocks(3)
		_, members := c.settle("L")
		c.publish("L", 1, 1)
		c.require(c.delivers() && c.logged("clock") == 0, "no delivery, or a warning")
		members[0].SpoilClock(jump)
		c.Sleep(2 * time.Second)
		c.require(!c.delivers(), "the message is repeated early")
		c.Sleep(2 * time.Second)
		c.require(c.delivers(), "the message is not repeated")
		c.require(c.logged("the clock of this server is 1h0m0s") == 5, "%d warnings", c.logged("the clock of this server"))
		c.publish("L", 2, 2)
		state := c.locks()
		c.require(state.Msgs == 2 && state.LastTime.Sub(time.Unix(0, c.Now())).Abs() < time.Second, "the state is %+v", state)
		members[0].SpoilClock(0)
		c.Sleep(21 * time.Second)
		c.require(c.locks().Msgs == 0 && c.logged("agree again") == 4, "%+v, %d notices", c.locks(), c.logged("agree again"))
	})
}

func TestTimeoutsOfASingleServerIgnoreAJumpOfItsClock(t *testing.T) {
	eachJump(t, 1, func(c *scene, jump time.Duration) {
		c.create("S", "file", 1)
		c.publish("S", 1, 1)
		c.call("CONSUMER.CREATE.S.E",
			`{"stream_name":"S","config":{"name":"E","ack_policy":"explicit","ack_wait":3000000000,"inactive_threshold":10000000000}}`, nil)
		reader := c.nodes[0].Dial(false)
		reader.Subscribe("in")
		reader.Publish(node.Message{To: "$JS.API.CONSUMER.MSG.NEXT.S.E", Reply: "in", Payload: []byte(`{"batch":9,"expires":5000000000}`)})
		begun := c.Now()
		c.After(time.Second, func() { c.nodes[0].SpoilClock(jump) })
		for _, want := range []time.Duration{0, 3 * time.Second, 5 * time.Second} { // two deliveries, and the end of the request
			m, err := reader.Next(time.Minute)
			at := time.Duration(c.Now() - begun)
			c.require(err == nil && (at-want).Abs() < 500*time.Millisecond, "at %v instead of %v: %s%v", at, want, m.Header, err)
		}
		c.publish("S", 1, 1) // it is still a duplicate
		c.call("CONSUMER.INFO.S.E", "", nil)
		c.Sleep(20 * time.Second)
		m, _ := c.try(node.Message{To: "$JS.API.CONSUMER.INFO.S.E"}, nil)
		c.require(bytes.Contains(m.Payload, []byte("consumer not found")), "the unused consumer stays: %s", m.Payload)
	})
}

// All clocks are wrong here, so nothing corrects them.
func TestAStreamGoesOnAfterClocksThatWereAhead(t *testing.T) {
	for _, servers := range []int{1, 3} {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprint(servers, restart), func(t *testing.T) {
				play(t, servers, 1, func(c *scene) {
					c.createLocks(servers)
					for _, n := range c.nodes {
						n.SpoilClock(time.Hour)
					}
					c.Sleep(3 * time.Second)
					c.publish("L", 1, 1)
					c.require(c.delivers() && c.locks().LastTime.After(time.Unix(0, c.Now()).Add(time.Minute)), "no message from the future")
					for _, n := range c.nodes {
						if restart {
							n.End(node.Stop)
						} else {
							n.SpoilClock(0)
						}
					}
					c.Sleep(10 * time.Second)
					c.await(func() string { return map[bool]string{false: "the message is not repeated"}[c.delivers()] })
					c.publish("L", 2, 2)
					c.Sleep(19 * time.Second)
					c.require(c.locks().Msgs == 2, "a message has expired early: %+v", c.locks())
					c.Sleep(3 * time.Second)
					c.require(c.locks().Msgs == 1, "the new message stays: %+v", c.locks())
				})
			})
		}
	}
}

func TestJumpOfAllClocksExpiresNothing(t *testing.T) {
	for _, servers := range []int{1, 3} {
		t.Run(fmt.Sprint(servers), func(t *testing.T) {
			play(t, servers, 1, func(c *scene) {
				c.call("STREAM.CREATE.L",
					fmt.Sprintf(`{"name":"L","subjects":["L"],"num_replicas":%d,"max_age":20000000000,"allow_msg_ttl":true}`, servers), nil)
				c.publish("L", 1, 1)
				_, problem := c.try(node.Message{To: "L", Header: []byte("NATS/1.0\r\nNats-TTL: 10\r\n\r\n")}, nil)
				c.require(problem == "", "%s", problem)
				for _, n := range c.nodes {
					n.SpoilClock(time.Hour)
				}
				for _, want := range []uint64{2, 1, 0} {
					c.Sleep(8 * time.Second)
					c.require(c.locks().Msgs == want, "%+v, want %d messages", c.locks(), want)
				}
			})
		})
	}
}
