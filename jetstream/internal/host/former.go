package host

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/assignment"
	"peregrine/jetstream/internal/replica"
	"peregrine/raft"
)

// A former replica is one that has lost state and was replaced by a new generation. It takes no part in its group, but
// it may hold the last copy of a message. So its data stays until its successor has the state of the group:
//
//	the group has kept its quorum   the data is deleted
//	the group was rescued           the files move to quarantine, because the survivor may have lagged
//	an operator has removed one     the files move to quarantine, because the group may have gone on without them
//	its leader has contradicted it  the files move to quarantine, because the group has forgotten committed entries
//	the server is released before   the files move to quarantine, because nothing tells which of these has happened
//	all members are empty           a stream in memory begins again with the consumers of a former replica;
//	                                a stream in files stays offline, or is salvaged: see salvage.go

var errReplaced = fmt.Errorf("%w: the cluster has replaced it", raft.ErrLostState)

// succeeds reports whether a stored replica is newer than another one of the same stream.
func succeeds(a, b *engine.Group, self raft.ServerID) bool {
	x, y := a.Spec().Replica, b.Spec().Replica
	if x.Server() != y.Server() {
		return x.Server() == self
	}
	return x > y
}

// retire makes a replica a former one. A replica that has never had any state is deleted.
func (d *streamData) retire(g *engine.Group) {
	s := d.shard
	s.clearHealth(g.Stream().ID())
	if r := g.Raft(); r != nil && r.Status().Last == 0 {
		s.engine.DeleteGroup(g, false)
		return
	}
	if diverged(g) {
		d.reportDiverged(g)
	}
	g.Stop(errReplaced)
	d.former, d.measured = append(d.former, g), false
	slices.SortStableFunc(d.former, func(a, b *engine.Group) int {
		return cmp.Compare(a.Spec().Replica.Generation(), b.Spec().Replica.Generation())
	})
}

func diverged(g *engine.Group) bool { return errors.Is(g.Err(), raft.ErrDiverged) }

func (d *streamData) reportDiverged(g *engine.Group) {
	env, title := d.shard.config.Env, "the meta group"
	if entry, _, err := replica.ReadStream(g.Stream().Meta()); err == nil && g.Spec().Group != assignment.MetaGroup {
		title = fmt.Sprintf("stream '%s > %s'", entry.Account, entry.Config.Name)
	}
	fate := "Its files move to quarantine, because they may be the last copy"
	if g.InMemory() {
		fate = "It was in memory, so these are lost"
	}
	env.Losses.Rescues.Add(1)
	env.Log.Errorf("JetStream replica of %s has committed changes that its leader contradicts, perhaps because a server has returned on a backup. %s", title, fate)
}

// dropFormer ends the former replicas. With keep, their files move to quarantine.
func (d *streamData) dropFormer(keep bool) {
	for _, g := range d.former {
		d.shard.engine.DeleteGroup(g, keep)
	}
	d.former = nil
	d.shard.engine.Ring()
}

// reviewFormer drops the former replicas if their successor g has the committed state of its group.
func (d *streamData) reviewFormer(g *engine.Group) {
	if len(d.former) == 0 || g.Err() != nil {
		return
	}
	status := g.Raft().Status()
	if status.Last == 0 && status.Leader != 0 {
		d.makeRoom()
	}
	if status.Last == 0 || status.Installing || status.Reloading || status.Ahead {
		return
	}
	// Only a learner can tell that no rescue has made it a member.
	if entry, _, err := replica.ReadStream(g.Stream().Meta()); err == nil && entry.Revision > 0 {
		d.dropFormer(d.mayBeLast() || status.Stranded || !slices.Contains(status.Members.Learners, status.Replica))
	}
}

// mayBeLast reports whether the former replicas may have messages that their group has given up.
func (d *streamData) mayBeLast() bool {
	return d.salvaged || slices.ContainsFunc(d.former, diverged) || d.former[0].Spec().Replica.Generation() < d.removal
}

// makeRoom deletes the former replicas early if the disk has no room for a second copy. The caller has heard a leader.
func (d *streamData) makeRoom() {
	newest := d.former[len(d.former)-1].Stream()
	entry, _, err := replica.ReadStream(newest.Meta())
	if d.measured || err != nil || entry.Options(nil).Memory {
		return
	}
	d.measured = true
	s := d.shard
	_, bytes := newest.Messages.Held()
	s.config.Env.Go(func() {
		if space, err := s.config.Engine.Space(); err != nil || uint64(space.Free) >= 2*bytes {
			return
		}
		s.post(func() {
			switch {
			case len(d.former) == 0:
			case d.mayBeLast():
				s.config.Env.Log.Warnf("JetStream may lack the room for a new replica of stream '%s > %s'. The old one is kept, because it may be the last copy of some messages",
					entry.Account, entry.Config.Name)
			default:
				s.config.Env.Log.Warnf("JetStream deletes the damaged replica of stream '%s > %s' early, to make room for the new one", entry.Account, entry.Config.Name)
				d.dropFormer(false)
			}
		})
	})
}

// formerConsumers returns the consumers of the newest former replica that has some.
func (d *streamData) formerConsumers() (list []*replica.ConsumerEntry) {
	for i := len(d.former) - 1; i >= 0 && list == nil; i-- {
		for _, c := range replica.ReadConsumers(d.former[i].Stream(), d.shard.config.Env) {
			if c.Served() && c.Entry.Source == nil && !c.Entry.Config.Direct {
				list = append(list, c.Entry)
			}
		}
	}
	return list
}

// tellLiving tells raft which replicas the cluster has replaced or removed. A replica that has no state says so, because a group
// of empty replicas cannot elect a leader. From now on, only a living replica can give it some state.
func (m *member) tellLiving() {
	generation, living := m.wanted.Generation, m.wanted.Replicas()
	if generation == 0 || m.group == nil || m.closed || m.group.Err() != nil {
		return
	}
	r := m.group.Raft()
	m.data.removal = m.wanted.Removal
	m.data.salvaged = m.wanted.Salvaged && m.self.Replica.Generation() == m.wanted.Founders[0].Generation()
	if err := r.SetLiving(living, func(id raft.ReplicaID) bool { return id.Generation() <= generation && !slices.Contains(living, id) }); err != nil {
		m.shard.config.Env.Log.Errorf("JetStream %s cannot change its members: %v", m.title(), err)
		return
	}
	if m.shard.engine.Ring(); r.Status().Last > 0 {
		return
	}
	e := assignment.Emptiness{Generation: generation, Files: len(m.data.former) > 0 && !m.stream.inMemory}
	if best, last := m.data.bestFormer(); e.Files {
		e.LastSeq = uint64(last)
		e.Messages, _ = best.Messages.Held()
		// The terms of a group begin again with each founding.
		if g := best.Group(); len(m.wanted.Founders) > 0 && g.Spec().Replica.Generation() >= m.wanted.Founders[0].Generation() {
			e.Donor, e.Term, e.Index, e.Gaps = true, uint64(g.Reach().Term), uint64(g.Reach().Index), g.Reach().Gaps
		}
	}
	if m.stream.inMemory {
		for _, c := range m.data.formerConsumers() {
			e.Consumers, e.Newest = e.Consumers+1, max(e.Newest, c.Created.UnixNano())
		}
	}
	m.report(func(events assignment.ReplicaEvents) { events.Empty(e) })
}

// begun completes the start of a leadership.
func (m *member) begun() {
	st := m.stream
	if m.group.Raft().Status().Rescued {
		m.shard.config.Env.Losses.Rescues.Add(1)
		m.shard.config.Env.Log.Warnf("JetStream %s had lost the majority of its replicas. It goes on with the best one that was left, which may lack the newest changes", m.title())
		st.leader.AdviseQuorumLost()
	}
	if m.founding && m.wanted.Salvaged {
		m.setVoters()
	}
	if len(m.data.former) == 0 {
		return
	}
	if m.founding && st.inMemory {
		st.leader.Inherit(m.data.formerConsumers())
	}
	st.out.Then(func() { m.data.reviewFormer(m.group) })
}
