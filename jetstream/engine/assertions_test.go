//go:build !invariants

package engine

import (
	"errors"
	"reflect"
	"testing"

	"peregrine/internal/base/invariant"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

func TestAssertionStopsOneReplicaAndKeepsItsFiles(t *testing.T) {
	for _, role := range []string{"leader", "follower", "checkpoint"} {
		t.Run(role, func(t *testing.T) {
			c := newCluster(t, 1, func(c *cluster) { c.history = nil })
			c.create(1)
			c.create(2)
			c.run(folderTime)
			m := c.commit(1, c.publish(5, 100))
			c.agree(1)
			if role != "leader" {
				m = c.nodes[int(m.n.id)%len(c.nodes)].replicas[1]
			}
			messages := m.g.Stream().Messages
			last := (*store.Seq)(reflect.ValueOf(messages).Elem().FieldByName("last").Addr().UnsafePointer())
			*last--
			switch role {
			case "leader":
				m.n.do(func() { _, _ = messages.Append(&store.Message{Subject: []byte("s")}) })
			case "follower":
				c.commit(1, c.publish(1, 100))
			case "checkpoint":
				m.n.do(m.g.wantCheckpoint)
			}
			c.until("the replica stops", func() bool { return m.stopped != nil })
			if !errors.Is(m.stopped, invariant.ErrFailed) || errors.Is(m.stopped, raft.ErrLostState) {
				t.Fatalf("stopped by %v", m.stopped)
			}
			c.commit(1, c.publish(5, 100))
			c.commit(2, c.publish(5, 100))
			c.agree(2)
			must(t, m.n.replicas[2].g.Err())

			m.n.close()
			m.n.open()
			reopened := m.n.replicas[1].g
			if reopened.Err() != nil || reopened.Raft().Status().Last < m.g.Raft().Tip() {
				t.Fatalf("the replica has lost entries: %v", reopened.Err())
			}
			c.agree(1)
			must(t, reopened.Err())
		})
	}
}

func TestMarksOutOfOrderStopTheShard(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) { c.history = nil })
	c.create(1)
	c.run(folderTime)
	n := c.commit(1, c.publish(5, 100)).n
	must(t, n.s.Err())
	n.s.writer.handed = n.s.writer.mark + 1
	n.s.confirm()
	if !errors.Is(n.s.Err(), invariant.ErrFailed) {
		t.Fatalf("the shard's error is %v", n.s.Err())
	}
}
