package metagroup

import (
	"cmp"
	"maps"
	"slices"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/control/placement"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/raft"
)

// reviewServers records new servers and their settings, and steers the members of the meta group.
func (ls *leaderState) reviewServers() {
	n := ls.node
	for _, id := range sortedKeys(n.peers) {
		if p := n.peers[id]; p.member() && p.status.Replica != 0 && n.view.Up(id) {
			ls.record(id, p)
		}
	}
	defer ls.watchRemoval()
	voters, learners := ls.wantedMembers()
	if len(voters) > 0 && (!slices.Equal(voters, ls.voters) || !slices.Equal(learners, ls.learners)) {
		ls.voters, ls.learners = voters, learners
		n.config.Group.SetMembers(voters, learners)
	}
}

// record makes the record of a server agree with its status.
func (ls *leaderState) record(id peers.ServerID, p *peer) {
	s := &assignment.Server{Replica: p.status.Replica, Name: p.statement.Name, Joined: ls.head.Revision + 1, Resources: p.status.Resources}
	s.Level = p.status.Level
	s.LevelIn = p.status.Start
	if removed := ls.removed[id]; removed != nil {
		if p.status.Start <= removed.RemovedIn {
			return
		}
		s.Former = slices.DeleteFunc(slices.Clone(removed.Former), func(former peers.ServerID) bool { return !ls.awaitsDirectory(former) })
	}
	old, sameName := ls.servers[id], ls.named(s.Name)
	switch {
	case old != nil && old.Replica == s.Replica && old.Name == s.Name && old.Level == s.Level && old.LevelIn == s.LevelIn &&
		old.Equal(s.Resources) && old.Cordon == lastingCordon(old, &p.status):
		return
	case old != nil:
		s.Joined = old.Joined
		s.Former = old.Former
		s.Evacuating = old.Evacuating
		s.Cordon = lastingCordon(old, &p.status)
	case sameName != nil && (p.duplicate || sameName.Cluster != s.Cluster):
		ls.node.refuseDuplicate(p)
		return
	case sameName != nil && ls.node.view.Up(sameName.ID()):
		return // the server of that name may have ended a moment ago, see watchDuplicateNames
	case sameName != nil:
		ls.replace(sameName, s, &p.status)
		return
	default:
		ls.node.env.Log.Noticef("JetStream cluster adds server %q", s.Name)
	}
	delete(ls.removed, id)
	ls.servers[id] = s
	ls.reconcileAt = 0
	ls.propose(batch{changes: []assignment.Change{s.Put()}}, nil)
}

func (ls *leaderState) named(name string) *assignment.Server {
	for _, id := range sortedKeys(ls.servers) {
		if s := ls.servers[id]; s.Name == name {
			return s
		}
	}
	return nil
}

// replace gives a server that has returned with another data directory the place of its former self. A stream whose only copy is
// in a former directory stays assigned to that directory, and so is offline. The record of the server changes last, so that the next
// leader can finish the work.
func (ls *leaderState) replace(old, s *assignment.Server, status *nodeStatus) {
	n := ls.node
	n.env.Log.Warnf("JetStream server %q has returned with another data directory. It copies its replicas from the other servers", s.Name)
	directories := slices.DeleteFunc(slices.Clone(old.Former), func(id peers.ServerID) bool { return ls.recorded(id) != nil })
	directories = without(append(directories, old.ID()), s.ID())
	for _, id := range ls.all() {
		for _, former := range directories {
			if stream := ls.stream(id); stream != nil && stream.Unsupported == "" && slices.Contains(stream.Servers(), former) {
				ls.inherit(stream, former, s, slices.Contains(status.Former, former))
			}
		}
	}
	s.Joined = old.Joined
	if c := lastingCordon(old, status); c != nil && (!c.Evacuated || slices.Contains(status.Former, old.ID())) {
		s.Cordon = c
	}
	s.Former = slices.DeleteFunc(without(append(slices.Clone(old.Former), old.ID()), s.ID()), func(id peers.ServerID) bool {
		return id != old.ID() && ls.voterOn(id) == 0 && !ls.awaitsDirectory(id)
	})
	delete(ls.servers, old.ID())
	delete(ls.removed, s.ID())
	ls.servers[s.ID()] = s
	ls.propose(batch{changes: []assignment.Change{old.Delete(), s.Put()}}, nil)
	ls.forgetDeletions(old.ID())
	ls.reconcileAll()
}

// inherit gives a server the replica of a stream that it had in a former directory, unless that would replace the only copy with
// an empty one. renewed says that the server still has that directory, and only its id has changed.
func (ls *leaderState) inherit(stream *assignment.Stream, former peers.ServerID, s *assignment.Server, renewed bool) {
	env := ls.node.env
	if stream.HasOneCopy() && !renewed {
		env.Log.Warnf("JetStream stream '%s > %s' is offline: %s", stream.Account, stream.Name(), assignment.MissingVolume(s.Name))
		return
	}
	if stream.Group == 0 {
		env.Log.Warnf("JetStream stream '%s > %s' had its only replica on server %q, and may have lost messages (see "+
			"docs/operations.md#messages-are-lost)", stream.Account, stream.Name(), s.Name)
		env.Losses.Rescues.Add(1)
	}
	ls.put(ls.withReplica(stream, former, s.ID()), nil)
}

// awaitsDirectory reports whether streams are assigned to a directory that no recorded server has.
func (ls *leaderState) awaitsDirectory(id peers.ServerID) bool {
	return ls.recorded(id) == nil && ls.loads[id] != nil && ls.loads[id].Streams > 0
}

// voterOn returns the present voter of the meta group on a server, or 0.
func (ls *leaderState) voterOn(server peers.ServerID) raft.ReplicaID {
	for _, id := range ls.node.members.Voters {
		if id.Server() == server {
			return id
		}
	}
	return 0
}

// wantedMembers lets the oldest servers vote. A replica becomes a voter only while its server is up, because the change
// waits for it. An initial voter that has not been heard yet stays until other servers make up the initial number. It
// may have lost its directory, and no record ties its old id to its name.
func (ls *leaderState) wantedMembers() (voters, learners []raft.ReplicaID) {
	servers := slices.SortedFunc(maps.Values(ls.servers), func(a, b *assignment.Server) int {
		return cmp.Or(cmp.Compare(a.Joined, b.Joined), cmp.Compare(a.ID(), b.ID()))
	})
	for _, id := range ls.node.members.Voters {
		if !slices.ContainsFunc(slices.AppendSeq(slices.Clone(servers), maps.Values(ls.removed)), func(s *assignment.Server) bool {
			return s.ID() == id.Server() || slices.Contains(s.Former, id.Server())
		}) {
			voters = append(voters, id)
		}
	}
	servers, leaves := ls.spreadVoters(servers)
	if len(servers) >= len(ls.node.identity.InitialVoters) {
		voters = slices.DeleteFunc(voters, func(id raft.ReplicaID) bool { return !ls.node.view.Up(id.Server()) })
	}
	for _, s := range leaves[:min(len(leaves), max(raft.LearnersMax-len(servers), 0))] {
		learners = append(learners, s.Replica)
	}
	for _, s := range servers {
		id := s.Replica
		if !ls.node.view.Up(s.ID()) {
			id = ls.voterOn(s.ID())
			for _, former := range s.Former {
				id = cmp.Or(id, ls.voterOn(former))
			}
		}
		switch {
		case len(voters) == raft.VotersMax:
			learners = append(learners, s.Replica)
		case id != 0:
			voters = append(voters, id)
		}
	}
	for _, id := range sortedKeys(ls.removed) { // it serves its clients until it stops, so it needs the view
		if p := ls.node.peers[id]; p != nil && p.member() && p.status.Replica != 0 && ls.node.view.Up(id) {
			learners = append(learners, p.status.Replica)
		}
	}
	return voters, learners
}

// cluster describes servers for placement.
func (ls *leaderState) cluster(ids []peers.ServerID) *placement.Cluster {
	n := ls.node
	c := &placement.Cluster{Name: n.env.ClusterName, UniqueTag: n.config.UniqueTag}
	for _, id := range ids {
		record := ls.servers[id]
		if record == nil {
			continue
		}
		s := placement.Server{ID: id, Name: record.Name, Resources: record.Resources, Up: n.view.Up(id), Load: *ls.load(id)}
		s.Cordoned = ls.cordoned(id)
		s.LacksVolume = slices.ContainsFunc(record.Former, ls.awaitsDirectory)
		if p := n.peers[id]; p != nil {
			s.Draining = p.status.Draining
			s.Used = placement.Bytes{Memory: p.status.Memory, Storage: p.status.Storage}
		}
		c.Servers = append(c.Servers, s)
	}
	return c
}

func (ls *leaderState) voterCluster() *placement.Cluster {
	var ids []peers.ServerID
	for _, id := range ls.node.members.Voters {
		ids = append(ids, id.Server())
	}
	return ls.cluster(ids)
}

// StepDown begins to hand the meta leadership to a voter that matches wish, which may be nil.
func (n *Node) StepDown(wish *api.Placement, done func(*api.Error)) {
	ls := n.lead
	if ls == nil {
		done(api.ErrClusterNotLeader.Err())
		return
	}
	successor, refusal := ls.voterCluster().Successor(n.self, wish)
	if refusal != nil {
		done(refusal)
		return
	}
	n.config.Group.Transfer(ls.voterOn(successor), func(err error) {
		if err != nil {
			done(api.ErrRaftGeneral.WithError(err))
		} else {
			done(nil)
		}
	})
}
