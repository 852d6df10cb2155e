package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"peregrine/internal/base/memory"
	"peregrine/internal/testworld/sim/node"
)

func TestLeaderReservesItsCredit(t *testing.T) {
	play(t, 3, 1, func(c *scene) {
		c.create("S", "file", 3)
		_, members := c.settle("S")
		c.via = members[1]
		b := members[0].Memory()
		idle := b.Free()
		c.publish("S", 1, 3)
		reserved := b.Pool(memory.Credit).Used()
		c.require(reserved >= idle/9 && b.Free() < idle-reserved/2, "%d of %d free bytes are reserved", reserved, idle)
	}, roomy, func(s *node.Settings) { s.Unnumbered = false })
}

// A small server is cut off while its peers accept three times its memory. It lags, and catches up when the stream fits again.
func TestSmallServerDeclinesWhatDoesNotFit(t *testing.T) {
	const heap, size = 4 << 20, 3 << 10
	f := func(name, storage string, window int) {
		t.Run(name, func(t *testing.T) {
			play(t, 3, 1, func(c *scene) {
				c.call("STREAM.CREATE.S", fmt.Sprintf(`{"name":"S","subjects":["S.*"],"storage":%q,"num_replicas":3}`, storage), nil)
				_, members := c.settle("S")
				b := members[2].Memory()
				b.Resize(heap, true)
				peak := int64(0)
				b.Watch(func() { peak = max(peak, b.Pool(memory.MemoryStreams).Used()+b.Pool(memory.StreamState).Used()) })
				c.away(time.Minute, members[2])
				for i := range 3 * heap / size {
					c.insist(node.Message{To: fmt.Sprintf("S.%d-%0*d", i, size, 0)})
				}
				c.Sleep(90 * time.Second)
				c.require(c.logged("no memory for more replicated messages") > 0, "no warning at %d bytes", peak)
				c.call("STREAM.PURGE.S", `{"keep":100}`, nil)
				c.settle("S")
				c.insist(node.Message{To: "S.last"})
				c.require(peak < 2*heap, "the small server has held %d bytes", peak) // one frame or window may exceed the limit
			}, roomy, func(s *node.Settings) {
				s.MemoryLimit = 512 << 20
				s.Window = window
			})
		})
	}
	f("snapshot of subjects", "file", 8<<10)
	f("snapshot in memory", "memory", 8<<10)
	f("entries with subjects", "file", 32<<20)
	f("entries in memory", "memory", 32<<20)
}

// addCostlyConsumers gives a stream consumers with many filters. They take much more memory on the leader than on a follower.
func (c *scene) addCostlyConsumers(stream string, count int) {
	for i := range count {
		var filters []string
		for k := range 20 {
			filters = append(filters, fmt.Sprintf(`"%s.%d.%d%s"`, stream, i, k, strings.Repeat(".t", 400)))
		}
		c.putConsumer(stream, fmt.Sprint("c", i), fmt.Sprintf(`"durable_name":"c%d","filter_subjects":[%s]`, i, strings.Join(filters, ",")))
	}
}

// A stream fits into the memory of a follower, but of no leader. Its leadership moves rarely, and ends on the server that gets
// more memory.
func TestLeaderThatFitsNowhereMovesRarely(t *testing.T) {
	const elected = "new stream leader for"
	play(t, 3, 3, func(c *scene) {
		c.call("STREAM.CREATE.S", `{"name":"S","subjects":["S.>"],"num_replicas":3}`, nil)
		c.addCostlyConsumers("S", 12)
		c.settle("S")
		before := c.logged(elected)
		for _, n := range c.nodes {
			n.Memory().Resize(8<<20, true)
		}
		c.Sleep(time.Minute)
		c.require(c.logged("no memory for more replicated messages") >= 3, "the test has not filled three servers")
		c.require(c.logged(elected)-before <= 9, "%d elections in the first minute", c.logged(elected)-before)
		c.insist(node.Message{To: "S.during"})

		_, members := c.settle("S")
		members[1].Memory().Resize(512<<20, true)
		c.Sleep(5 * time.Minute)
		_, after := c.settle("S")
		c.require(after[0] == members[1], "%s leads, and %s has the memory", c.name(after[0]), c.name(members[1]))
	}, roomy, func(s *node.Settings) { s.MemoryLimit = 512 << 20 })
}

// All servers hold each stream's configuration, so the meta leader rejects a large one while another server is full.
func TestLargeConfigNeedsMemoryOnAllServers(t *testing.T) {
	large := func(verb, name string) node.Message {
		body := fmt.Appendf(nil, `{"name":%q,"metadata":{"a":"%s"}}`, name, strings.Repeat("a", 20_000))
		return node.Message{To: "$JS.API.STREAM." + verb + "." + name, Payload: body}
	}
	play(t, 3, 1, func(c *scene) {
		c.call("STREAM.CREATE.S", `{"name":"S","subjects":["S.>"],"num_replicas":3}`, nil)
		c.addCostlyConsumers("S", 12)
		for _, n := range c.nodes {
			n.Memory().Resize(512<<20, true)
		}
		small := c.others(c.metaLeader())[0]
		c.lead("S", small)
		small.Memory().Resize(32<<20, true)
		c.Sleep(5 * time.Second)
		c.require(c.logged("no memory for more consumers") > 0, "the test has not filled the server")

		c.call("STREAM.CREATE.USUAL", `{"name":"USUAL"}`, nil)
		for _, m := range []node.Message{large("CREATE", "LARGE"), large("UPDATE", "USUAL")} {
			_, problem := c.try(m, nil)
			c.require(strings.Contains(problem, "10023") && strings.Contains(problem, c.name(small)), "%s: %q", m.To, problem)
		}
		small.Memory().Resize(512<<20, true)
		c.insist(large("CREATE", "LARGE"))
	}, roomy, func(s *node.Settings) { s.MemoryLimit = 512 << 20 })
}
