package sim

import (
	"fmt"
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
