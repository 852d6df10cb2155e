package engine

import (
	"testing"
	"time"

	"peregrine/jetstream/store"
)

func TestEntriesLingerUntilOutputNeedsThem(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.create(1)
	var x *ConsumerAsset
	m := c.commit(1, func(g *Group) { x, _ = g.Stream().Shard().CreateConsumer(g.Stream(), []byte("c")) })
	g, s := m.g, m.g.Stream().Shard()
	deliver := func(*Group) {
		next := x.State.Delivered().Delivery + 1
		x.State.Put(store.PendingMessage{Stream: store.Seq(next), Delivery: next, Time: c.now, Deliveries: 1})
		x.State.Stand(store.Position{Delivery: next, Stream: store.Seq(next)}, store.Position{})
	}
	// The disks and the network of this cluster take no time.
	for name, end := range map[string]func(){
		"a message": func() { m.write(c.publish(1, 10)) },
		"output":    func() { m.awaited = g.Mark(); s.Ring() },
		"time":      func() { c.run(2 * time.Millisecond) },
	} {
		c.run(time.Second)
		safe, handed := g.Safe(), s.writer.handed
		for range 3 {
			m.write(deliver)
			c.run(0)
		}
		if g.Mark() == safe || g.Safe() != safe || s.writer.handed != handed {
			t.Errorf("before %s: marks %d to %d, safe %d; %d records written", name, safe, g.Mark(), g.Safe(), s.writer.handed-handed)
		}
		end()
		c.run(0)
		if g.Safe() != g.Mark() || s.writer.handed != s.writer.mark {
			t.Errorf("after %s: safe %d of %d; %d records are not written", name, g.Safe(), g.Mark(), s.writer.mark-s.writer.handed)
		}
	}
	c.agree(1)
}
