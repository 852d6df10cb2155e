package metagroup

import (
	"slices"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/raft"
)

// syncs holds the callers of Sync. One round at a time asks the meta leader for its newest revision, and then waits for
// that revision. Callers that come during a round wait for the next one.
type syncs struct {
	node *Node

	term     raft.Term // of the meta leader that was addressed last
	round    uint64
	state    syncState
	revision uint64           // the answer
	up       []peers.ServerID // of the last answer
	served   []syncCaller
	next     []syncCaller
}

type syncCaller struct {
	done     func(ok bool)
	deadline time.Duration
}

// syncTime is shorter than the usual time limit of clients.
const syncTime = 4 * time.Second

// Sync calls done on the controller when the view has all changes that the meta leader had proposed before the call. ok is
// false if there is no meta leader, or if it gives no answer in time. Any goroutine may call Sync.
func (n *Node) Sync(done func(ok bool)) { n.do(func() { n.syncs.await(done) }) }

// await is Sync on the controller. done may be nil.
func (ss *syncs) await(done func(ok bool)) {
	n := ss.node
	meta := n.view.Meta()
	switch {
	case done == nil:
	case meta.Leader == 0 && n.env.Now()-meta.Since > int64(answerTime):
		done(false)
		return
	default:
		ss.next = append(ss.next, syncCaller{done, n.config.Clock() + syncTime})
	}
	if ss.state == syncIdle {
		ss.beginRound()
	}
}

// restart starts the running round again. Proposals of an earlier leader may be lost, so its answer is void.
func (ss *syncs) restart() {
	if ss.state != syncIdle {
		ss.beginRound()
	}
}

// beginRound asks the meta leader for its revision, for all callers so far.
func (ss *syncs) beginRound() {
	syncTransitions.Enter(&ss.state, syncAsking)
	ss.served, ss.next = append(ss.served, ss.next...), nil
	ss.round++
	ss.node.send(ss.node.view.Meta().Leader, &message{Sync: ss.round})
}

// answer waits for a majority, because a leader that was cut off may not know its successor's changes yet.
func (ss *syncs) answer(to peers.ServerID, answer synced) {
	n := ss.node
	send := func() {
		if !n.stopped.Load() {
			n.send(to, &message{Synced: &answer})
		}
	}
	n.config.Group.Confirm(send)
}

func (ss *syncs) hear(answer synced) {
	if ss.state != syncIdle && answer.Round == ss.round {
		syncTransitions.Enter(&ss.state, syncCatchingUp)
		ss.revision = answer.Revision
		ss.up = answer.Up
		ss.finish()
	}
}

func (ss *syncs) finish() {
	n := ss.node
	if ss.state != syncCatchingUp || n.view.Head().Revision < ss.revision {
		return
	}
	served := ss.served
	ss.served = nil
	syncTransitions.Enter(&ss.state, syncIdle)
	if len(ss.next) > 0 {
		ss.beginRound()
	}
	if !n.current {
		n.current = true
		n.local.matchAll()
		n.serversChanged()
	}
	for _, c := range served {
		c.done(true)
	}
}

func (ss *syncs) expire(now time.Duration) {
	for _, list := range []*[]syncCaller{&ss.served, &ss.next} {
		for len(*list) > 0 && (*list)[0].deadline <= now {
			c := (*list)[0]
			*list = (*list)[1:]
			c.done(false)
		}
	}
}

// upIn returns the members in a cluster that are up.
func (n *Node) upIn(cluster string) []peers.ServerID {
	return slices.DeleteFunc(sortedKeys(n.peers), func(id peers.ServerID) bool {
		p := n.peers[id]
		return !p.member() || !n.view.Up(id) || p.status.Cluster != cluster
	})
}

// LiveNeighbours returns the names of the other members in this server's cluster that are up. It includes those that only
// the meta leader has heard at the last Sync.
func (n *Node) LiveNeighbours() (names []string) {
	up := append(n.upIn(n.env.ClusterName), n.syncs.up...)
	for _, s := range n.view.Servers() {
		if s.ID() != n.self && slices.Contains(up, s.ID()) {
			names = append(names, s.Name)
		}
	}
	return names
}
