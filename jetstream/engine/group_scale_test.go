//go:build unix

package engine

import (
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"peregrine/internal/base/step"
	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// The tests in this file measure groups, see docs/decisions. They have their full size only
// with -whole. One goroutine does all work of the shard, the log and the workers.

func scaled(n int) int {
	if seeds.Whole() {
		return n
	}
	return n / 500
}

// alone returns a node with default options.
func alone(t *testing.T, disk vfs.FS) (*cluster, *node) {
	c := newCluster(t, 1, func(c *cluster) {
		c.options.Log, c.options.Workers, c.stream, c.history = commitlog.Options{SettleAfter: -1}, 16, StreamOptions{}, nil
	})
	c.nodes = c.nodes[:1]
	c.disk = func(*node) vfs.FS { return disk }
	n := c.nodes[0]
	n.open()
	t.Cleanup(n.close)
	return c, n
}

func (n *node) createAlone(id raft.GroupID) {
	self := raft.NewReplicaID(n.id, 1)
	n.create(GroupSpec{Group: id, Replica: self, Voters: []raft.ReplicaID{self}})
}

// addConsumers adds consumers with a meta like that of the server, and ten pending messages each.
func addConsumers(t *testing.T, n int) func(*Group) {
	return func(g *Group) {
		for i := range n {
			meta := fmt.Appendf(nil, `{"config":{"name":"worker-%d","filter_subject":"orders.%d",%s}}`, i, i,
				strings.Repeat(`"ack_policy":"explicit",`, 12))
			x, err := g.Stream().Shard().CreateConsumer(g.Stream(), meta)
			must(t, err)
			for k := range 10 {
				x.State.Put(store.PendingMessage{Stream: store.Seq(1 + i + k), Delivery: store.DeliverySeq(k), Time: 1e18 + int64(i)*1234567,
					Deliveries: 1})
			}
			must(t, x.State.Commit())
		}
	}
}

func processorTime(t *testing.T) time.Duration {
	var u syscall.Rusage
	must(t, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

func timed(t *testing.T, what string, f func()) {
	t.Helper()
	begun, used := time.Now(), processorTime(t)
	f()
	t.Logf("%s: %v of processor time, %v elapsed", what, (processorTime(t) - used).Round(100*time.Microsecond),
		time.Since(begun).Round(time.Millisecond))
}

func TestScaleOfOneGroup(t *testing.T) {
	const turn = 1000
	disk, err := vfs.OpenDisk(filepath.Join(t.TempDir(), "data"), vfs.DiskOptions{})
	must(t, err)
	c, n := alone(t, disk)
	n.createAlone(1)
	m := c.commit(1, addConsumers(t, scaled(10_000)))
	message := store.Message{Payload: make([]byte, 128)}
	fill := func(count int) {
		for i := range count / turn {
			m.write(func(g *Group) {
				message.Subject = fmt.Append(message.Subject[:0], "orders.", i%1000)
				for range turn {
					_, err := g.Stream().Messages.Append(&message)
					must(t, err)
				}
			})
			c.run(0)
		}
	}
	reload := func(what string) {
		t.Helper()
		before, records := m.replaced, len(m.g.journal.positions)
		timed(t, fmt.Sprintf("reload %s (%d records)", what, records), func() {
			n.do(m.g.reload)
			c.until("a reload", func() bool { return m.replaced > before && m.g.Leads() })
		})
	}
	checkpoint := func() {
		n.do(m.g.wantCheckpoint)
		c.run(0)
	}
	fill(scaled(10_000_000))
	checkpoint()
	reload("from a new checkpoint")
	fill(scaled(500_000))
	reload("with later messages")
	if msgs, _ := m.g.Stream().Messages.Held(); msgs != uint64(scaled(10_500_000)) || len(m.g.content.consumers) != scaled(10_000) {
		t.Fatalf("%d messages, %d consumers", msgs, len(m.g.content.consumers))
	}
	for _, more := range []int{0, scaled(90_000)} {
		c.commit(1, addConsumers(t, more))
		checkpoint()
		var frozen *frozenContent
		timed(t, fmt.Sprintf("%d consumers: capture on the shard", len(m.g.content.consumers)), func() { frozen = m.g.content.freeze() })
		timed(t, "whole checkpoint", checkpoint)
		t.Logf("attachment: %d bytes, %d before compression", len((&groupCheckpoint{content: frozen}).attachment()), len(frozen.records()))
	}
}

func TestScaleOfManyGroups(t *testing.T) {
	groups := scaled(10_000)
	c, n := alone(t, simfs.NewMem())
	timed(t, fmt.Sprintf("creating %d groups with 10 consumers and a message each", groups), func() {
		for id := range raft.GroupID(groups) {
			n.createAlone(id + 1)
		}
		c.run(time.Second)
		for id := range raft.GroupID(groups) {
			m := n.replicas[id+1]
			m.write(func(g *Group) { addConsumers(t, 10)(g); c.publish(1, 128)(g) })
			if id%100 == 99 {
				c.run(0)
			}
		}
		c.run(time.Minute)
	})
	records := n.s.writer.mark
	timed(t, "100 idle seconds", func() { c.run(100 * time.Second) })
	if n.s.writer.mark != records || len(n.s.groups.dirty) > 0 {
		t.Errorf("idle groups have written %d records, and %d have work", n.s.writer.mark-records, len(n.s.groups.dirty))
	}
	timed(t, "closing", n.close)
	n.s, n.replicas, n.actor = nil, nil, step.Actor{}
	before := heap()
	timed(t, "opening", n.open)
	c.run(time.Minute)
	t.Logf("heap for each group with its consumers: %d bytes", (heap()-before)/uint64(groups))
	if n.report.Streams != groups || n.report.Consumers != 10*groups {
		t.Fatalf("%d streams and %d consumers are open", n.report.Streams, n.report.Consumers)
	}
}
