package metagroup

import (
	"slices"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/control/placement"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/raft"
)

// leaderState is the state of a meta leader in one term. It describes the meta state as it will be when all proposals are
// committed.
type leaderState struct {
	node *Node
	term raft.Term

	head    assignment.Head
	servers map[peers.ServerID]*assignment.Server
	removed map[peers.ServerID]*assignment.Server
	loads   map[peers.ServerID]*placement.Load
	// inFlight has the streams that proposals change. The others are as in the view.
	inFlight  map[assignment.ID]plannedStream
	deletions map[assignment.ID]*deletion // one for each tombstone
	// empty has the replicas that have reported no state since the last change of their stream's replicas.
	empty     map[assignment.ID]map[peers.ServerID]assignment.Emptiness
	proposals []proposal  // oldest first
	waiting   []*deletion // with a caller, oldest first

	awaited   awaitedStreams
	spreading spreading

	underReplicated map[assignment.ID]bool // streams that wait for a suitable server
	reconcileAt     time.Duration
	resumeAt        time.Duration // then the work of the last leader goes on; 0: it has
	removal         *removal      // may be nil
	warnedOf        int           // tombstones, see watchTombstones

	voters, learners []raft.ReplicaID // the last arguments of SetMembers
	handingOver      bool
}

type plannedStream struct {
	stream   *assignment.Stream // nil: deleted
	revision uint64             // of the last proposal that changes it
}

type proposal struct {
	revision uint64
	streams  []assignment.ID
	done     func(*api.Error) // may be nil
}

// batch collects the changes of one proposal.
type batch struct {
	changes []assignment.Change
	streams []assignment.ID
}

func newLeaderState(n *Node, term raft.Term) *leaderState {
	ls := &leaderState{node: n, term: term, head: n.view.Head(), servers: map[peers.ServerID]*assignment.Server{},
		loads: map[peers.ServerID]*placement.Load{}, inFlight: map[assignment.ID]plannedStream{}, deletions: map[assignment.ID]*deletion{},
		empty: map[assignment.ID]map[peers.ServerID]assignment.Emptiness{}}
	ls.removed = map[peers.ServerID]*assignment.Server{}
	ls.underReplicated = map[assignment.ID]bool{}
	for _, s := range n.view.Removed() {
		ls.removed[s.ID()] = s
	}
	ls.resumeAt = n.config.Clock() + reconcileInterval // after a restart of all servers, some of them are not up yet
	ls.head.LastID = max(ls.head.LastID, assignment.MetaGroup)
	for _, s := range n.view.Servers() {
		ls.servers[s.ID()] = s
	}
	for _, s := range n.view.All() {
		ls.count(s, 1)
		ls.noteShort(s)
	}
	ls.spreading.resume(n)
	for _, t := range n.view.Tombstones() {
		ls.deletions[t.ID] = newDeletion(t)
	}
	return ls
}

// stream returns an assignment with the proposals in flight, or nil.
func (ls *leaderState) stream(id assignment.ID) *assignment.Stream {
	if planned, ok := ls.inFlight[id]; ok {
		return planned.stream
	}
	return ls.node.view.ByID(id)
}

func (ls *leaderState) load(server peers.ServerID) *placement.Load {
	if ls.loads[server] == nil {
		ls.loads[server] = new(placement.Load)
	}
	return ls.loads[server]
}

func (ls *leaderState) count(s *assignment.Stream, sign int) {
	for _, server := range s.Servers() {
		ls.load(server).Add(s, server, sign)
	}
}

// plan adds the change of an assignment to a batch. s is nil for a deletion.
func (ls *leaderState) plan(b *batch, id assignment.ID, s *assignment.Stream, change assignment.Change) {
	if old := ls.stream(id); old != nil {
		ls.count(old, -1)
		if s == nil || s.Generation != old.Generation {
			delete(ls.empty, id)
		}
	}
	if s != nil {
		ls.count(s, 1)
		ls.noteShort(s)
	}
	ls.inFlight[id] = plannedStream{s, ls.head.Revision + 1}
	b.changes = append(b.changes, change)
	b.streams = append(b.streams, id)
}

// put proposes one assignment.
func (ls *leaderState) put(s *assignment.Stream, done func(*api.Error)) {
	change := s.Put()
	if len(change.Value) > assignment.ValueBytesMax {
		if done != nil {
			done(api.ErrStreamInvalidConfig.With("the configuration is too large for a cluster"))
		}
		return
	}
	var b batch
	ls.plan(&b, s.ID, s, change)
	ls.propose(b, done)
}

// propose proposes a batch. done gets nil after the commit. After an error, the batch may still be committed.
func (ls *leaderState) propose(b batch, done func(*api.Error)) {
	n := ls.node
	ls.head.Revision++
	ls.proposals = append(ls.proposals, proposal{ls.head.Revision, b.streams, done})
	n.config.Group.Propose(ls.term, append(b.changes, ls.head.Put()))
}

func (ls *leaderState) committed(revision uint64) {
	for len(ls.proposals) > 0 && ls.proposals[0].revision <= revision {
		p := ls.proposals[0]
		ls.proposals[0] = proposal{}
		ls.proposals = ls.proposals[1:]
		for _, id := range p.streams {
			if ls.inFlight[id].revision <= revision {
				delete(ls.inFlight, id)
			}
		}
		if p.done != nil {
			p.done(nil)
		}
	}
}

func (ls *leaderState) tick(now time.Duration) {
	for len(ls.waiting) > 0 && (ls.waiting[0].done == nil || ls.waiting[0].deadline <= now) {
		d := ls.waiting[0]
		ls.waiting = ls.waiting[1:]
		d.finish()
	}
	ls.reconcileNeedy(now)
	ls.watchRemoval()
	if ls.node.draining {
		ls.handOver()
	}
}

// handOver passes the leadership to a voter that is not in lame duck mode, if there is one.
func (ls *leaderState) handOver() {
	if successor, _ := ls.voterCluster().Successor(ls.node.self, nil); successor != 0 && !ls.handingOver {
		ls.handingOver = true
		ls.node.config.Group.Transfer(ls.voterOn(successor), func(error) { ls.handingOver = false })
	}
}

// close ends all waits. The next leader may still commit the proposals.
func (ls *leaderState) close() {
	for _, p := range ls.proposals {
		if p.done != nil {
			p.done(api.ErrClusterNotAvail.Err())
		}
	}
	for _, d := range ls.waiting {
		d.finish()
	}
	ls.endRemoval(nil) // its record is committed, or else its proposal has failed above
}

// hear acts on the report of a replica.
func (ls *leaderState) hear(from peers.ServerID, r report) {
	if d := ls.deletions[r.ID]; d != nil && r.Deleted {
		ls.confirm(d, from)
	}
	s := ls.stream(r.ID)
	if s == nil || s.Unsupported != "" {
		return
	}
	if r.Deleted && slices.Contains(s.Released, from) {
		s = s.Clone()
		s.Released = without(s.Released, from)
		ls.put(s, nil)
	}
	m, hasReplica := s.On(from)
	if hasReplica && s.Group != 0 && r.Lost == m.Replica {
		s = ls.withReplica(s, from, from)
		ls.put(s, nil)
	}
	if hasReplica && s.Restoring && r.Abandoned {
		ls.node.Delete(s.ID, func(*api.Error) {})
		return
	}
	if hasReplica && s.Restoring && r.Restored {
		s = s.Clone()
		s.Restoring = false
		ls.put(s, nil)
	}
	if hasReplica && r.Refused == s.Revision && r.Kept != nil && r.Kept.Name == s.Name() {
		s = ls.refused(s, r.Kept)
		ls.put(s, nil)
	}
	if hasReplica && s.Transition != nil && r.Settled == s.Revision {
		ls.settle(s)
		return
	}
	if hasReplica && s.Group != 0 && r.Empty.Generation != 0 {
		ls.hearEmpty(s, from, r.Empty)
	}
}

// newReplica returns a replica of s on a server, with the generation of s.
func (ls *leaderState) newReplica(s *assignment.Stream, server peers.ServerID) assignment.AssignedReplica {
	m := assignment.AssignedReplica{Replica: raft.NewReplicaID(server, s.Generation)}
	if s.Group != 0 && s.Config.Storage == api.StorageMemory {
		m.Start = 1 // a server that has not been heard in this run reports the replica as lost, unless this is its first start
		if p := ls.node.peers[server]; p != nil {
			m.Start = max(p.status.Start, 1)
		}
	}
	return m
}

// withReplica returns a copy of s in which a new replica on the server to replaces the one on the server from.
func (ls *leaderState) withReplica(s *assignment.Stream, from, to peers.ServerID) *assignment.Stream {
	s = s.Clone()
	s.Generation++
	s.Released = without(s.Released, to)
	for _, list := range [][]assignment.AssignedReplica{s.Assigned, s.Leaving} {
		for i, m := range list {
			if m.Replica.Server() == from {
				list[i] = ls.newReplica(s, to)
			}
		}
	}
	if s.Transition == nil {
		return s
	}
	t := *s.Transition
	if i := slices.Index(t.Servers, from); i >= 0 {
		t.Servers = slices.Clone(t.Servers)
		t.Servers[i] = to
		s.Transition = &t
	}
	return ls.revised(s) // an earlier report that the group has settled is void
}
