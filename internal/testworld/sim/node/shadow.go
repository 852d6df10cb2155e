package node

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"peregrine/internal/base/step"
	"peregrine/internal/testworld/sim/virtual"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/store"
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
	state replicaState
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
		case !st.Messages.Paused() && (g.Readable() || (g.Leads() && g.Mark() == g.Safe() && !g.Raft().Ahead())):
			p.compareReplica(g)
		}
	})
}

// ExpectRemoval says that the cluster may give up sound replicas of the node, because an operator removes them.
func (n *Node) ExpectRemoval() { n.removed = true }

// ExpectTwoHistories ends the comparison of replicas, because a group is about to forget committed entries.
func (n *Network) ExpectTwoHistories() { n.shadows = nil }

// checkStop fails the run if a replica in files has lost state without a wiped or damaged disk.
func (p *process) checkStop(g *engine.Group) {
	n := p.node
	replaced := n.removed && (strings.Contains(g.Err().Error(), "the cluster has replaced it") ||
		strings.Contains(g.Err().Error(), "an earlier run has noticed"))
	noMemory := p.memory.Hard() && errors.Is(g.Err(), engine.ErrNoMemory)
	if noMemory || (errors.Is(g.Err(), engine.ErrNoRoom) && n.fullDisk.overlap(0)) { // it has made room for a new replica
		n.removed, replaced = true, true
	}
	if errors.Is(g.Err(), raft.ErrLostState) && !g.InMemory() && !n.damaged && !replaced {
		n.s.Fail(virtual.Diverged, "%s, group %d: %v", n.name, g.Spec().Group, g.Err())
	}
}

func (p *process) compareReplica(g *engine.Group) {
	n := p.node
	status := g.Raft().Status()
	at := groupIndex{group: status.Group, term: status.Term, index: status.Applied}
	if g.InMemory() || n.removed { // its term and index begin again when all replicas are lost
		at.founder = status.Leader
	}
	if n.links.shadows == nil || p.compared[g] == at || (g.Leads() && edited(g.Stream())) {
		return
	}
	p.compared[g] = at
	own := shadow{n.name, describe(g.Stream())}
	first, seen := n.links.shadows[at]
	switch {
	case !seen:
		n.links.shadows[at] = own
	case first.state.streamState != own.state.streamState || !slices.Equal(first.state.consumers, own.state.consumers):
		n.s.Fail(virtual.Diverged, "group %d at index %d:\n\t%s has %+v\n\t%s has %+v", at.group, at.index, first.node, first.state,
			own.node, own.state)
	default:
		n.s.Count("equal replica state")
	}
}

// edited reports whether a consumer has changes of which only the end of the next turn makes a record. The store
// does not export that fact.
func edited(st *engine.StreamAsset) (some bool) {
	st.Consumers(func(c *engine.ConsumerAsset) {
		some = some || !reflect.ValueOf(c.State).Elem().FieldByIndex(editsField.Index).IsNil()
	})
	return some
}

var editsField, _ = reflect.TypeFor[store.ConsumerState]().FieldByName("edits")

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

// replicaState is the state of a stream without the content of its messages.
type replicaState struct {
	streamState
	consumers []consumerState
}

type streamState struct {
	configuration   uint64 // a hash
	first, last     store.Seq
	messages, bytes uint64
}

type consumerState struct {
	configuration, pending uint64 // hashes
	delivered, floor       any
}

// describe reads no file.
func describe(st *engine.StreamAsset) (s replicaState) {
	s.first, s.last = st.Messages.Bounds()
	s.messages, s.bytes = st.Messages.Held()
	if bytes.Contains(st.Meta(), []byte(`"revision"`)) { // founders may differ until the first leader has written it
		s.configuration = xxhash.Sum64(st.Meta())
	}
	st.Consumers(func(c *engine.ConsumerAsset) {
		pending := uint64(c.State.NumPending())
		for _, m := range c.State.AllPending(nil) {
			pending = pending*31 + uint64(m.Stream)<<24 + uint64(m.Delivery)<<8 + uint64(m.Deliveries) + uint64(m.Time)
		}
		for _, a := range c.State.Attributes() {
			pending = (pending*31+xxhash.Sum64String(a.Key))*31 + xxhash.Sum64(a.Value)
		}
		s.consumers = append(s.consumers, consumerState{xxhash.Sum64(c.Meta()), pending, c.State.Delivered(), c.State.AckFloor()})
	})
	return s
}
