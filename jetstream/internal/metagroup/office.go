package metagroup

import (
	"slices"
	"time"

	"peregrine/internal/parts/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/assignment"
	"peregrine/jetstream/internal/placement"
	"peregrine/raft"
)

// office is the state of a meta leader in one term. It describes the meta state as it will be when all proposals are
// committed.
type office struct {
	node *Node
	term raft.Term

	head    assignment.Head
	servers map[peers.ServerID]*assignment.Server
	removed map[peers.ServerID]*assignment.Server
	loads   map[peers.ServerID]*placement.Load
	// inFlight has the streams that proposals change. The others are as in the view.
	inFlight  map[assignment.ID]plannedStream
	deletions map[assignment.ID]*deletion // one for each tombstone
	// empty has the members that have reported no state since the last change of their stream's members.
	empty     map[assignment.ID]map[peers.ServerID]assignment.Emptiness
	proposals []proposal  // oldest first
	waiting   []*deletion // with a caller, oldest first

	needy    map[assignment.ID]bool // streams that wait for a suitable server
	tendAt   time.Duration
	resumeAt time.Duration // then the work of the last leader goes on; 0: it has
	removal  *removal      // may be nil
	warnedOf int           // tombstones, see watchTombstones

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

func newOffice(n *Node, term raft.Term) *office {
	o := &office{node: n, term: term, head: n.view.Head(), servers: map[peers.ServerID]*assignment.Server{},
		loads: map[peers.ServerID]*placement.Load{}, inFlight: map[assignment.ID]plannedStream{}, deletions: map[assignment.ID]*deletion{},
		empty: map[assignment.ID]map[peers.ServerID]assignment.Emptiness{}}
	o.removed, o.needy = map[peers.ServerID]*assignment.Server{}, map[assignment.ID]bool{}
	for _, s := range n.view.Removed() {
		o.removed[s.ID()] = s
	}
	o.resumeAt = n.config.Clock() + tendInterval // after a restart of all servers, some of them are not up yet
	o.head.LastID = max(o.head.LastID, assignment.MetaGroup)
	for _, s := range n.view.Servers() {
		o.servers[s.ID()] = s
	}
	for _, s := range n.view.All() {
		o.count(s, 1)
		o.noteShort(s)
	}
	for _, t := range n.view.Tombstones() {
		o.deletions[t.ID] = newDeletion(t)
	}
	return o
}

// stream returns an assignment with the proposals in flight, or nil.
func (o *office) stream(id assignment.ID) *assignment.Stream {
	if planned, ok := o.inFlight[id]; ok {
		return planned.stream
	}
	return o.node.view.ByID(id)
}

func (o *office) load(server peers.ServerID) *placement.Load {
	if o.loads[server] == nil {
		o.loads[server] = new(placement.Load)
	}
	return o.loads[server]
}

func (o *office) count(s *assignment.Stream, sign int) {
	for _, server := range s.Servers() {
		o.load(server).Add(s, server, sign)
	}
}

// plan adds the change of an assignment to a batch. s is nil for a deletion.
func (o *office) plan(b *batch, id assignment.ID, s *assignment.Stream, change assignment.Change) {
	if old := o.stream(id); old != nil {
		if o.count(old, -1); s == nil || s.Generation != old.Generation {
			delete(o.empty, id)
		}
	}
	if s != nil {
		o.count(s, 1)
		o.noteShort(s)
	}
	o.inFlight[id] = plannedStream{s, o.head.Revision + 1}
	b.changes, b.streams = append(b.changes, change), append(b.streams, id)
}

// put proposes one assignment.
func (o *office) put(s *assignment.Stream, done func(*api.Error)) {
	change := s.Put()
	if len(change.Value) > assignment.ValueBytesMax {
		if done != nil {
			done(api.ErrStreamInvalidConfig.With("the configuration is too large for a cluster"))
		}
		return
	}
	var b batch
	o.plan(&b, s.ID, s, change)
	o.propose(b, done)
}

// propose proposes a batch. done gets nil after the commit. After an error, the batch may still be committed.
func (o *office) propose(b batch, done func(*api.Error)) {
	n := o.node
	o.head.Revision++
	o.proposals = append(o.proposals, proposal{o.head.Revision, b.streams, done})
	n.config.Group.Propose(o.term, append(b.changes, o.head.Put()))
}

func (o *office) committed(revision uint64) {
	for len(o.proposals) > 0 && o.proposals[0].revision <= revision {
		p := o.proposals[0]
		o.proposals[0], o.proposals = proposal{}, o.proposals[1:]
		for _, id := range p.streams {
			if o.inFlight[id].revision <= revision {
				delete(o.inFlight, id)
			}
		}
		if p.done != nil {
			p.done(nil)
		}
	}
}

func (o *office) tick(now time.Duration) {
	for len(o.waiting) > 0 && (o.waiting[0].done == nil || o.waiting[0].deadline <= now) {
		d := o.waiting[0]
		o.waiting = o.waiting[1:]
		d.finish()
	}
	o.tendNeedy(now)
	o.watchRemoval()
	if o.node.draining {
		o.handOver()
	}
}

// handOver passes the leadership to a voter that is not in lame duck mode, if there is one.
func (o *office) handOver() {
	if successor, _ := o.voterCluster().Successor(o.node.self, nil); successor != 0 && !o.handingOver {
		o.handingOver = true
		o.node.config.Group.Transfer(o.voterOn(successor), func(error) { o.handingOver = false })
	}
}

// close ends all waits. The next leader may still commit the proposals.
func (o *office) close() {
	for _, p := range o.proposals {
		if p.done != nil {
			p.done(api.ErrClusterNotAvail.Err())
		}
	}
	for _, d := range o.waiting {
		d.finish()
	}
	o.endRemoval(nil) // its record is committed, or else its proposal has failed above
}

// hear acts on the report of a member.
func (o *office) hear(from peers.ServerID, r report) {
	if d := o.deletions[r.ID]; d != nil && r.Deleted {
		o.confirm(d, from)
	}
	s := o.stream(r.ID)
	if s == nil || s.Unsupported != "" {
		return
	}
	if r.Deleted && slices.Contains(s.Released, from) {
		s = s.Clone()
		s.Released = without(s.Released, from)
		o.put(s, nil)
	}
	if r.Returned && slices.Contains(s.Avoided, from) {
		s = s.Clone()
		s.Avoided, o.tendAt = without(s.Avoided, from), 0
		o.put(s, nil)
	}
	m, member := s.On(from)
	if member && s.Group != 0 && r.Lost == m.Replica {
		s = o.withMember(s, from, from)
		o.put(s, nil)
	}
	if member && s.Restoring && r.Abandoned {
		o.node.Delete(s.ID, func(*api.Error) {})
		return
	}
	if member && s.Restoring && r.Restored {
		s = s.Clone()
		s.Restoring = false
		o.put(s, nil)
	}
	if member && r.Refused == s.Revision && r.Kept != nil && r.Kept.Name == s.Name() {
		s = o.refused(s, r.Kept)
		o.put(s, nil)
	}
	if member && s.Transition != nil && r.Settled == s.Revision {
		o.settle(s)
		return
	}
	if member && s.Group != 0 && r.Empty.Generation != 0 {
		o.hearEmpty(s, from, r.Empty)
	}
}

// newMember returns a member of s on a server, with the generation of s.
func (o *office) newMember(s *assignment.Stream, server peers.ServerID) assignment.Member {
	m := assignment.Member{Replica: raft.NewReplicaID(server, s.Generation)}
	if s.Group != 0 && s.Config.Storage == api.StorageMemory {
		m.Start = 1 // a server that has not been heard in this run reports the replica as lost, unless this is its first start
		if p := o.node.peers[server]; p != nil {
			m.Start = max(p.facts.Start, 1)
		}
	}
	return m
}

// withMember returns a copy of s in which a new replica on the server to replaces the one on the server from.
func (o *office) withMember(s *assignment.Stream, from, to peers.ServerID) *assignment.Stream {
	s = s.Clone()
	s.Generation++
	s.Released = without(s.Released, to)
	for _, list := range [][]assignment.Member{s.Members, s.Leaving} {
		for i, m := range list {
			if m.Replica.Server() == from {
				list[i] = o.newMember(s, to)
			}
		}
	}
	if s.Transition == nil {
		return s
	}
	t := *s.Transition
	if i := slices.Index(t.Servers, from); i >= 0 {
		t.Servers = slices.Clone(t.Servers)
		t.Servers[i], s.Transition = to, &t
	}
	return o.revised(s) // an earlier report that the group has settled is void
}
