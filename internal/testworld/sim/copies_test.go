package sim

import (
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/jetstream/api"
)

// copied waits until a stream has n messages, and returns the time that this has taken.
func (c *scene) copied(stream string, n int) time.Duration {
	begun := c.Now()
	c.await(func() string {
		var info api.StreamInfo
		c.call("STREAM.INFO."+stream, "", &info)
		c.require(int(info.State.Msgs) <= n, "%s has %+v", stream, info.State)
		if int(info.State.Msgs) < n {
			return stream + " lacks messages"
		}
		return ""
	})
	return time.Duration(c.Now() - begun)
}

// The waits of a broken source grow by 10 s with each failure. Its retries leave the consumer of a healthy source alone.
func TestRetriesOfABrokenSource(t *testing.T) {
	play(t, 3, 1, func(c *scene) {
		c.create("S", "file", 3)
		broken, spy := c.nodes[1].Dial(false), c.nodes[1].Dial(false)
		broken.Subscribe("far.API.CONSUMER.CREATE.>")
		spy.Subscribe("$JS.S.*") // each consumer of a source has a deliver subject of its own
		c.Sleep(time.Second)
		c.call("STREAM.CREATE.T", `{"name":"T","num_replicas":3,"sources":[{"name":"S"},{"name":"X","external":{"api":"far.API"}}]}`, nil)
		consumers := map[string]bool{}
		var asked int64
		for failures := range 5 {
			m, err := broken.Next(time.Minute)
			c.require(err == nil, "no request after %d failures", failures)
			// Two requests are at least 2 s apart.
			waited, want := time.Duration(c.Now()-asked), 2*time.Second+time.Duration(failures)*10*time.Second
			c.require(failures == 0 || (waited-want).Abs() < 500*time.Millisecond, "a wait of %v after %d failures", waited, failures)
			asked = c.Now()
			broken.Publish(node.Message{To: m.Reply, Payload: []byte(`{"error":{"code":404,"err_code":10059,"description":"stream not found"}}`)})

			c.publish("S", failures+1, failures+1)
			took := c.copied("T", failures+1)
			c.require(took < time.Second, "the healthy source has taken %v", took)
			for m, err := spy.Next(10 * time.Millisecond); err == nil; m, err = spy.Next(10 * time.Millisecond) {
				consumers[m.To] = true
			}
			c.require(len(consumers) == 1, "the healthy source has had %d consumers after %d failures", len(consumers), failures)
		}
	})
}

// The server of the origin is away for so long that the next retry is far off. Source and mirror go on within 2 s after its return,
// or 2 s after a first request that has come before their server counts the origin as up.
func TestCopiesGoOnSoonAfterALinkIsBack(t *testing.T) {
	play(t, 3, 2, func(c *scene) {
		c.create("S", "file", 1)
		c.call("STREAM.CREATE.M", `{"name":"M","num_replicas":3,"mirror":{"name":"S"}}`, nil)
		c.call("STREAM.CREATE.T", `{"name":"T","num_replicas":3,"sources":[{"name":"S"}]}`, nil)
		_, origin := c.settle("S")
		c.publish("S", 1, 5)
		c.copied("M", 5)
		c.copied("T", 5)
		outage := c.Random("script").Duration(50*time.Second, 80*time.Second)
		back := c.Now() + int64(outage)
		c.away(outage, origin[0])
		other := c.via
		c.via = origin[0]
		c.publish("S", 6, 10)
		c.Sleep(time.Duration(back - c.Now()))
		c.network.BreakLinks(origin[0])
		c.via = other
		took := c.copied("M", 10) + c.copied("T", 10)
		c.require(took < 3*time.Second, "the copies have taken %v", took)
	}, roomy)
}

// A stream moves while a publisher keeps it busy. The new replicas are then always a round trip behind the leader.
func TestBusyStreamMovesOverADistance(t *testing.T) {
	play(t, 0, 1, func(c *scene) {
		home := c.addSite("A", 3)
		c.addSite("B", 3)
		c.Sleep(10 * time.Second)
		c.via = home[0]
		c.create("S", "file", 3)
		sent, moved, conn := 0, false, home[1].Dial(false)
		c.Spawn("publisher", func() {
			for ; !moved; c.Sleep(20 * time.Millisecond) {
				sent++
				conn.Publish(numbered("S", sent))
			}
		})
		c.Sleep(time.Second)
		c.insist(placing("UPDATE", "S", "B"))
		c.rest("S")
		moved = true
		c.copied("S", sent)
	})
}
