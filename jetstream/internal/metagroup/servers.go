package metagroup

import (
	"cmp"
	"maps"
	"slices"

	"peregrine/internal/parts/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/assignment"
	"peregrine/jetstream/internal/placement"
	"peregrine/raft"
)

// reviewServers records new servers and their settings, and steers the members of the meta group.
func (o *office) reviewServers() {
	n := o.node
	for _, id := range sortedKeys(n.peers) {
		if p := n.peers[id]; p.member && p.facts.Replica != 0 && n.view.Up(id) {
			o.record(id, p)
		}
	}
	defer o.watchRemoval()
	voters, learners := o.wantedMembers()
	if len(voters) > 0 && (!slices.Equal(voters, o.voters) || !slices.Equal(learners, o.learners)) {
		o.voters, o.learners = voters, learners
		n.config.Group.SetMembers(voters, learners)
	}
}

// record makes the record of a server agree with its facts.
func (o *office) record(id peers.ServerID, p *peer) {
	s := &assignment.Server{Replica: p.facts.Replica, Name: p.statement.Name, Joined: o.head.Revision + 1, Resources: p.facts.Resources}
	if p.facts.Level != peers.LevelBase {
		s.Level, s.LevelIn = p.facts.Level, p.facts.Start
	}
	if removed := o.removed[id]; removed != nil && p.facts.Start <= removed.RemovedIn {
		return
	}
	old, namesake := o.servers[id], o.named(s.Name)
	switch {
	case old != nil && old.Replica == s.Replica && old.Name == s.Name && old.Level == s.Level && old.LevelIn == s.LevelIn && old.Equal(s.Resources):
		return
	case old != nil:
		s.Joined, s.Former, s.Evacuating = old.Joined, old.Former, old.Evacuating
	case namesake != nil && (p.duplicate || namesake.Cluster != s.Cluster):
		o.node.refuseDuplicate(p)
		return
	case namesake != nil && o.node.view.Up(namesake.ID()):
		return // the namesake may have ended a moment ago, see watchNamesakes
	case namesake != nil:
		o.replace(namesake, s)
		return
	default:
		o.node.env.Log.Noticef("JetStream cluster adds server %q", s.Name)
	}
	delete(o.removed, id)
	o.servers[id], o.tendAt = s, 0
	o.propose(batch{changes: []assignment.Change{s.Put()}}, nil)
}

func (o *office) named(name string) *assignment.Server {
	for _, id := range sortedKeys(o.servers) {
		if s := o.servers[id]; s.Name == name {
			return s
		}
	}
	return nil
}

// replace gives a server that has returned with another data directory the place of its former self. The record of the
// server changes last, so that the next leader can finish the work.
func (o *office) replace(old, s *assignment.Server) {
	n := o.node
	n.env.Log.Warnf("JetStream server %q has returned without its data. It copies its replicas from the other servers", s.Name)
	for _, id := range o.all() {
		stream := o.stream(id)
		if stream == nil || stream.Unsupported != "" || !slices.Contains(stream.Servers(), old.ID()) {
			continue
		}
		if stream.Group == 0 {
			n.env.Log.Warnf("JetStream stream '%s > %s' had its only replica in the former directory of server %q", stream.Account, stream.Name(), s.Name)
			n.env.Losses.Rescues.Add(1)
		}
		o.put(o.withMember(stream, old.ID(), s.ID()), nil)
	}
	s.Joined = old.Joined
	s.Former = slices.DeleteFunc(append(slices.Clone(old.Former), old.ID()), func(id peers.ServerID) bool {
		return id == s.ID() || id != old.ID() && o.voterOn(id) == 0
	})
	delete(o.servers, old.ID())
	delete(o.removed, s.ID())
	o.servers[s.ID()] = s
	o.propose(batch{changes: []assignment.Change{old.Delete(), s.Put()}}, nil)
	o.forgetDeletions(old.ID())
	o.tendAll()
}

// voterOn returns the present voter of the meta group on a server, or 0.
func (o *office) voterOn(server peers.ServerID) raft.ReplicaID {
	for _, id := range o.node.members.Voters {
		if id.Server() == server {
			return id
		}
	}
	return 0
}

// wantedMembers lets the oldest servers vote. A replica becomes a voter only while its server is up, because the change
// waits for it. A founder that has not been heard yet stays a voter until other servers make up the number of founders. It
// may have lost its directory, and no record ties its old id to its name.
func (o *office) wantedMembers() (voters, learners []raft.ReplicaID) {
	servers := slices.SortedFunc(maps.Values(o.servers), func(a, b *assignment.Server) int {
		return cmp.Or(cmp.Compare(a.Joined, b.Joined), cmp.Compare(a.ID(), b.ID()))
	})
	for _, id := range o.node.members.Voters {
		if !slices.ContainsFunc(slices.AppendSeq(slices.Clone(servers), maps.Values(o.removed)), func(s *assignment.Server) bool {
			return s.ID() == id.Server() || slices.Contains(s.Former, id.Server())
		}) {
			voters = append(voters, id)
		}
	}
	servers, leaves := o.spreadVoters(servers)
	if len(servers) >= len(o.node.identity.Founders) {
		voters = slices.DeleteFunc(voters, func(id raft.ReplicaID) bool { return !o.node.view.Up(id.Server()) })
	}
	for _, s := range leaves[:min(len(leaves), max(raft.LearnersMax-len(servers), 0))] {
		learners = append(learners, s.Replica)
	}
	for _, s := range servers {
		id := s.Replica
		if !o.node.view.Up(s.ID()) {
			id = o.voterOn(s.ID())
			for _, former := range s.Former {
				id = cmp.Or(id, o.voterOn(former))
			}
		}
		switch {
		case len(voters) == raft.VotersMax:
			learners = append(learners, s.Replica)
		case id != 0:
			voters = append(voters, id)
		}
	}
	for _, id := range sortedKeys(o.removed) { // it serves its clients until it stops, so it needs the view
		if p := o.node.peers[id]; p != nil && p.member && p.facts.Replica != 0 && o.node.view.Up(id) {
			learners = append(learners, p.facts.Replica)
		}
	}
	return voters, learners
}

// cluster describes servers for placement.
func (o *office) cluster(ids []peers.ServerID) *placement.Cluster {
	n := o.node
	c := &placement.Cluster{Name: n.env.ClusterName, UniqueTag: n.config.UniqueTag}
	for _, id := range ids {
		record := o.servers[id]
		if record == nil {
			continue
		}
		s := placement.Server{ID: id, Name: record.Name, Resources: record.Resources, Up: n.view.Up(id), Load: *o.load(id)}
		if p := n.peers[id]; p != nil {
			s.Draining, s.Used = p.facts.Draining, placement.Bytes{Memory: p.facts.Memory, Storage: p.facts.Storage}
		}
		c.Servers = append(c.Servers, s)
	}
	return c
}

func (o *office) voterCluster() *placement.Cluster {
	var ids []peers.ServerID
	for _, id := range o.node.members.Voters {
		ids = append(ids, id.Server())
	}
	return o.cluster(ids)
}

// StepDown begins to hand the meta leadership to a voter that matches wish, which may be nil.
func (n *Node) StepDown(wish *api.Placement, done func(*api.Error)) {
	o := n.office
	if o == nil {
		done(api.ErrClusterNotLeader.Err())
		return
	}
	successor, refusal := o.voterCluster().Successor(n.self, wish)
	if refusal != nil {
		done(refusal)
		return
	}
	n.config.Group.Transfer(o.voterOn(successor), func(err error) {
		if err != nil {
			done(api.ErrRaftGeneral.WithError(err))
		} else {
			done(nil)
		}
	})
}
