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
	}, roomy)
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

// All servers hold each stream's configuration, so the meta leader rejects a large one while another server is full.
func TestLargeConfigNeedsMemoryOnAllServers(t *testing.T) {
	play(t, 3, 1, func(c *scene) {
		c.createCostly("S", 3)
		for _, n := range c.nodes {
			n.Memory().Resize(ample, true)
		}
		small := c.others(c.metaLeader())[0]
		c.lead("S", small)
		small.Memory().Resize(32<<20, true)
		c.Sleep(5 * time.Second)
		c.require(c.logged("no memory for more consumers") > 0, "the test has not filled the server")

		c.insist(withMetadata("CREATE", "USUAL", 3000))
		for _, m := range []node.Message{withMetadata("CREATE", "LARGE", 20_000), withMetadata("UPDATE", "USUAL", 20_000)} {
			_, problem := c.try(m, nil)
			c.require(strings.Contains(problem, "10023") && strings.Contains(problem, c.name(small)), "%s: %q", m.To, problem)
		}
		small.Memory().Resize(ample, true)
		c.insist(withMetadata("CREATE", "LARGE", 20_000))
	}, roomy, ampleMemory)
}

// Configurations alone fill a follower that has less memory than the meta leader.
func TestLargeConfigsStopAtTheSmallestServer(t *testing.T) {
	play(t, 3, 1, func(c *scene) {
		for _, n := range c.nodes {
			n.Memory().Resize(ample, true)
		}
		c.via = c.metaLeader()
		small := c.others(c.via)[0]
		small.Memory().Resize(32<<20, true)
		problem := ""
		for i := 0; i < 80 && problem == ""; i++ {
			_, problem = c.try(withMetadata("CREATE", fmt.Sprint("L", i), 100_000), nil)
			c.Sleep(200 * time.Millisecond)
		}
		c.require(strings.Contains(problem, "10023") && strings.Contains(problem, c.name(small)), "the last answer: %q", problem)
	}, roomy, ampleMemory)
}

// An operator frees memory with limits, so a full server accepts them although they make a large configuration longer.
func TestFullServerAcceptsLimits(t *testing.T) {
	play(t, 1, 1, func(c *scene) {
		c.nodes[0].Memory().Resize(32<<20, true)
		problem := ""
		for i := 0; i < 80 && problem == ""; i++ {
			_, problem = c.try(withMetadata("CREATE", fmt.Sprint("L", i), 100_000), nil)
		}
		c.require(strings.Contains(problem, "10023"), "the test has not filled the server: %q", problem)
		m := withMetadata("UPDATE", "L0", 100_000)
		m.Payload = append([]byte(`{"max_msgs":1000,"max_bytes":1000000,"max_age":3600000000000,"max_msgs_per_subject":100,`), m.Payload[1:]...)
		_, problem = c.try(m, nil)
		c.require(problem == "", "%s", problem)
	}, roomy, ampleMemory)
}

// withMetadata returns a request to create or update a stream whose metadata has so many bytes.
func withMetadata(verb, name string, size int) node.Message {
	body := fmt.Appendf(nil, `{"name":%q,"metadata":{"a":"%s"}}`, name, strings.Repeat("a", size))
	return node.Message{To: "$JS.API.STREAM." + verb + "." + name, Payload: body}
}

// The columns of the block that a stream is filling cannot be freed, and they repeat each new subject in full. Under a hard limit
// they stay small, and the blocks that are sealed early survive a power cut.
func TestActiveBlocksFitTheBudget(t *testing.T) {
	const heap, streams, each = 64 << 20, 6, 1000
	subject := func(stream, i int) string { return fmt.Sprintf("S%d.%03000d", stream, i) }
	play(t, 3, 2, func(c *scene) {
		for i := range streams {
			c.call(fmt.Sprint("STREAM.CREATE.S", i), fmt.Sprintf(`{"name":"S%d","subjects":["S%[1]d.*"],"num_replicas":3}`, i), nil)
		}
		peak := int64(0)
		for _, n := range c.nodes {
			b := n.Memory()
			b.Resize(heap, true)
			b.Watch(func() { peak = max(peak, b.Pool(memory.ReadCaches).Used()) })
		}
		for i := range streams * each {
			c.insist(node.Message{To: subject(i%streams, i/streams)})
		}
		c.Sleep(5 * time.Second)
		c.require(peak > 0 && peak < heap/5, "the columns have taken %d bytes", peak)
		c.endAll(node.PowerCut)
		for i := range streams {
			info, _ := c.settle(fmt.Sprint("S", i))
			c.require(info.State.Msgs == each && info.State.NumSubjects == each, "S%d has %+v", i, info.State)
			c.call(fmt.Sprint("STREAM.MSG.GET.S", i), fmt.Sprintf(`{"last_by_subj":%q}`, subject(i, each/2)), nil)
		}
	}, roomy, ampleMemory, func(s *node.Settings) { s.Roomy = true })
}

// The active columns of a stream still count when it has written all its chunks and emptied its cache.
func TestActiveBlocksOfIdleStreamsCount(t *testing.T) {
	const heap, each = 64 << 20, 100
	play(t, 1, 1, func(c *scene) {
		b := c.nodes[0].Memory()
		b.Resize(heap, true)
		c.call("STREAM.CREATE.S", `{"name":"S","subjects":["S.*"]}`, nil)
		for i := range each {
			c.insist(node.Message{To: fmt.Sprintf("S.%03000d", i)})
		}
		c.Sleep(2 * time.Minute)
		used := b.Pool(memory.ReadCaches).Used()
		c.require(used >= each*3000, "%d bytes are counted", used)
	}, roomy, ampleMemory, func(s *node.Settings) { s.Roomy = true })
}
