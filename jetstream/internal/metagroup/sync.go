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
func (n *Node) Sync(done func(ok bool)) { n.do(func() { n.sync(done) }) }

// sync is Sync on the controller. done may be nil.
func (n *Node) sync(done func(ok bool)) {
	s, meta := &n.syncs, n.view.Meta()
	switch {
	case done == nil:
	case meta.Leader == 0 && n.env.Now()-meta.Since > int64(answerTime):
		done(false)
		return
	default:
		s.next = append(s.next, syncCaller{done, n.config.Clock() + syncTime})
	}
	if s.state == syncIdle {
		n.beginRound()
	}
}

// requestSync starts the running round again. Proposals of an earlier leader may be lost, so its answer is void.
func (n *Node) requestSync() {
	if n.syncs.state != syncIdle {
		n.beginRound()
	}
}

// beginRound asks the meta leader for its revision, for all callers so far.
func (n *Node) beginRound() {
	s := &n.syncs
	syncTransitions.Enter(&s.state, syncAsking)
	s.served, s.next = append(s.served, s.next...), nil
	s.round++
	n.send(n.view.Meta().Leader, &message{Sync: s.round})
}

// answerSync waits for a majority, because a leader that was cut off may not know its successor's changes yet.
func (n *Node) answerSync(to peers.ServerID, answer synced) {
	send := func() {
		if !n.stopped.Load() {
			n.send(to, &message{Synced: &answer})
		}
	}
	if g, ok := n.config.Group.(interface{ Confirm(done func()) }); ok {
		g.Confirm(send)
	} else {
		send()
	}
}

func (n *Node) hearSynced(answer synced) {
	if s := &n.syncs; s.state != syncIdle && answer.Round == s.round {
		syncTransitions.Enter(&s.state, syncCatchingUp)
		s.revision, s.up = answer.Revision, answer.Up
		n.finishSyncs()
	}
}

func (n *Node) finishSyncs() {
	s := &n.syncs
	if s.state != syncCatchingUp || n.view.Head().Revision < s.revision {
		return
	}
	served := s.served
	s.served = nil
	syncTransitions.Enter(&s.state, syncIdle)
	if len(s.next) > 0 {
		n.beginRound()
	}
	if !n.current {
		n.current = true
		n.matchAll()
		n.serversChanged()
	}
	for _, c := range served {
		c.done(true)
	}
}

func (n *Node) expireSyncs(now time.Duration) {
	for _, list := range []*[]syncCaller{&n.syncs.served, &n.syncs.next} {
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
