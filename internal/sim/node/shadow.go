package node

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"peregrine/internal/sim/virtual"
	"peregrine/internal/step"
	"peregrine/jetstream/engine"
	"peregrine/raft"
)

// shadows compares the replicas of each group while they work. After a step of a shard, a replica that
// holds exactly the committed entries up to an index must equal every other replica at that index.
type shadows map[groupIndex]shadow

type groupIndex struct {
	founder raft.ReplicaID // a group that is founded anew has other entries
	group   raft.GroupID
	term    raft.Term
	index   raft.Index
}

// shadow is the first replica that was seen at an index.
type shadow struct {
	node  string
	state string
}

// watchedScheduler calls after when a shard has run a step.
type watchedScheduler struct {
	step.Scheduler
	after func(shard int)
}

// Add implements step.Scheduler.
func (w watchedScheduler) Add(a step.Actor) {
	var shard int
	if _, err := fmt.Sscanf(a.Name, "shard %d", &shard); err == nil {
		run := a.Step
		a.Step = func(now int64) {
			run(now)
			w.after(shard)
		}
	}
	w.Scheduler.Add(a)
}

// compareReplicas checks the groups of a shard.
func (p *process) compareReplicas(shard int) {
	if p.dead || p.engine == nil {
		return
	}
	if n := p.node; p.engine.Log().Full() && !n.disturbed.contain(n.s.Now()+int64(RecoveryTime)) {
		n.s.Count("full log") // followers refuse entries then, and leaders give up changes after a while
		n.disturb(time.Second)
	}
	p.engine.Shards()[shard].Streams(func(st *engine.StreamAsset) {
		g := st.Group()
		switch {
		case g == nil:
		case g.Err() != nil:
			p.checkStop(g)
		case !st.Messages.Paused() && (g.Readable() || g.Leads() && g.Mark() == g.Safe() && !g.Raft().Ahead()):
			p.compareReplica(g)
		}
	})
}

// checkStop fails the run if a replica in files has lost state without a wiped or damaged disk.
func (p *process) checkStop(g *engine.Group) {
	if n := p.node; errors.Is(g.Err(), raft.ErrLostState) && !inMemory(g) && !n.damaged {
		n.s.Fail(virtual.Diverged, "%s, group %d: %v", n.name, g.Spec().Group, g.Err())
	}
}

func inMemory(g *engine.Group) bool {
	return bytes.Contains(g.Stream().Meta(), []byte(`"storage":"memory"`))
}

func (p *process) compareReplica(g *engine.Group) {
	n, status := p.node, g.Raft().Status()
	at := groupIndex{group: status.Group, term: status.Term, index: status.Applied}
	if inMemory(g) { // its term and index begin again when all replicas are lost
		at.founder = status.Leader
	}
	if p.compared[g] == at {
		return
	}
	p.compared[g] = at
	own := shadow{n.name, describe(g.Stream())}
	first, seen := n.links.shadows[at]
	switch {
	case !seen:
		n.links.shadows[at] = own
	case first.state != own.state:
		n.s.Fail(virtual.Diverged, "group %d at index %d:\n\t%s has %s\n\t%s has %s", at.group, at.index, first.node, first.state, own.node, own.state)
	default:
		n.s.Count("equal replica state")
	}
}

// recordGroups records the state of all replicas.
func (n *Network) recordGroups() {
	for _, node := range n.nodes {
		if node.process == nil || node.process.engine == nil {
			continue
		}
		for _, shard := range node.process.engine.Shards() {
			shard.Streams(func(st *engine.StreamAsset) {
				if g := st.Group(); g != nil && g.Raft() != nil {
					_, name, _ := strings.Cut(string(st.Meta()), `"name":`)
					name, _, _ = strings.Cut(name, ",")
					n.s.Record(node.name+" replica", fmt.Sprintf("%s %+v, log full %t", name, g.Raft().Status(), shard.Full()))
				}
			})
		}
	}
}

// describe returns the state of a stream without the content of its messages. It reads no file.
func describe(st *engine.StreamAsset) string {
	var b strings.Builder
	first, last := st.Messages.Bounds()
	msgs, size := st.Messages.Held()
	if bytes.Contains(st.Meta(), []byte(`"revision"`)) { // founders may differ until the first leader has written it
		fmt.Fprintf(&b, "configuration %x, ", xxhash.Sum64(st.Meta()))
	}
	fmt.Fprintf(&b, "sequences %d to %d, %d messages, %d bytes", first, last, msgs, size)
	st.Consumers(func(c *engine.ConsumerAsset) {
		pending := uint64(0)
		for _, m := range c.State.AllPending(nil) {
			pending = pending*31 + uint64(m.Stream)<<24 + uint64(m.Delivery)<<8 + uint64(m.Deliveries) + uint64(m.Time)
		}
		fmt.Fprintf(&b, "; consumer %x at %v, floor %v, %d pending %x", xxhash.Sum64(c.Meta()), c.State.Delivered(), c.State.AckFloor(), c.State.NumPending(), pending)
	})
	return b.String()
}
