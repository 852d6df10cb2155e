package lifecycle

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// A retired replica is one that has lost state and was replaced by a new generation. It takes no part in its group, but
// it may hold the last copy of a message. So its data stays until its successor has the state of the group:
//
//	the group has kept its quorum   the data is deleted
//	the group was rescued           the files move to quarantine, because the survivor may have lagged
//	an operator has removed one     the files move to quarantine, because the group may have gone on without them
//	its leader has contradicted it  the files move to quarantine, because the group has forgotten committed entries
//	the server is released before   the files move to quarantine, because nothing tells which of these has happened
//	all replicas are empty           a stream in memory begins again with the consumers of a retired replica;
//	                                a stream in files stays offline, or is salvaged: see package salvage

var errReplaced = fmt.Errorf("%w: the cluster has replaced it", raft.ErrLostState)

// succeeds reports whether a stored replica is newer than another one of the same stream.
func succeeds(a, b *engine.Group, self raft.ServerID) bool {
	x, y := a.Spec().Replica, b.Spec().Replica
	if x.Server() != y.Server() {
		return x.Server() == self
	}
	return x > y
}

// retire takes a replica out of its group, and keeps its data. A replica that has never had any state is deleted.
func (d *streamData) retire(g *engine.Group) {
	s := d.shard
	s.ClearHealth(g.Stream().ID())
	if r := g.Raft(); r != nil && r.Status().Last == 0 {
		s.Engine().DeleteGroup(g, false)
		return
	}
	if diverged(g) {
		d.reportDiverged(g)
	}
	g.Stop(errReplaced)
	d.retired = append(d.retired, g)
	d.measured = false
	slices.SortStableFunc(d.retired, func(a, b *engine.Group) int {
		return cmp.Compare(a.Spec().Replica.Generation(), b.Spec().Replica.Generation())
	})
}

func diverged(g *engine.Group) bool { return errors.Is(g.Err(), raft.ErrDiverged) }

func (d *streamData) reportDiverged(g *engine.Group) {
	env := d.shard.Env()
	title := "the meta group"
	if entry, _, err := replica.ReadStream(g.Stream().Meta()); err == nil && g.Spec().Group != assignment.MetaGroup {
		title = fmt.Sprintf("stream '%s > %s'", entry.Account, entry.Config.Name)
	}
	fate := "Its files move to quarantine, because they may be the last copy"
	if g.InMemory() {
		fate = "It was in memory, so these are lost"
	}
	env.Losses.Rescues.Add(1)
	env.Log.Errorf("JetStream replica of %s has committed changes that its leader contradicts, "+
		"perhaps because a server has returned on a backup. %s (see docs/operations.md#messages-are-lost)", title, fate)
}

// dropRetired ends the retired replicas. With keep, their files move to quarantine.
func (d *streamData) dropRetired(keep bool) {
	for _, g := range d.retired {
		d.shard.Engine().DeleteGroup(g, keep)
	}
	d.retired = nil
	d.shard.Engine().Ring()
}

// reviewRetired drops the retired replicas if their successor g has the committed state of its group.
func (d *streamData) reviewRetired(g *engine.Group) {
	if len(d.retired) == 0 || g.Err() != nil {
		return
	}
	status := g.Raft().Status()
	if status.Last == 0 && status.Leader != 0 {
		d.makeRoom()
	}
	if status.Last == 0 || status.Installing || status.Reloading || status.Ahead {
		return
	}
	// Only a learner can tell that no rescue has brought it into the group.
	if entry, _, err := replica.ReadStream(g.Stream().Meta()); err == nil && entry.Revision > 0 {
		d.dropRetired(d.mayBeLast() || status.Stranded || !slices.Contains(status.Members.Learners, status.Replica))
	}
}

// mayBeLast reports whether the retired replicas may have messages that their group has given up.
func (d *streamData) mayBeLast() bool {
	return d.salvaged || slices.ContainsFunc(d.retired, diverged) || d.retired[0].Spec().Replica.Generation() < d.removal
}

// makeRoom deletes the retired replicas early if the disk or the memory has no room for a second copy. The caller has heard a leader.
func (d *streamData) makeRoom() {
	newest := d.retired[len(d.retired)-1].Stream()
	if errors.Is(newest.Group().Err(), engine.ErrNoMemory) && !d.mayBeLast() {
		d.dropRetired(false)
		return
	}
	entry, _, err := replica.ReadStream(newest.Meta())
	if d.measured || err != nil || entry.Options(nil).Memory {
		return
	}
	d.measured = true
	s := d.shard
	_, bytes := newest.Messages.Held()
	s.Env().Go(func() {
		if space, err := s.Config().Engine.Space(); err != nil || uint64(space.Free) >= 2*bytes {
			return
		}
		s.Post(func() {
			switch {
			case len(d.retired) == 0:
			case d.mayBeLast():
				s.Env().Log.Warnf("JetStream may lack the room for a new replica of stream '%s > %s'. The old one is kept, "+
					"because it may be the last copy of some messages (see docs/operations.md#disk-full)",
					entry.Account, entry.Config.Name)
			default:
				s.Env().Log.Warnf("JetStream deletes the damaged replica of stream '%s > %s' early, to make room for the new one", entry.Account,
					entry.Config.Name)
				d.dropRetired(false)
			}
		})
	})
}

// retiredConsumers returns the consumers of the newest retired replica that has some.
func (d *streamData) retiredConsumers() (list []*replica.ConsumerEntry) {
	for i := len(d.retired) - 1; i >= 0 && list == nil; i-- {
		for _, c := range replica.ReadConsumers(d.retired[i].Stream(), d.shard.Env()) {
			if c.Served() && c.Entry.Source == nil && !c.Entry.Config.Direct {
				list = append(list, c.Entry)
			}
		}
	}
	return list
}

// tellLiving tells raft which replicas the cluster has replaced or removed. A replica that has no state reports that,
// because a group of empty replicas cannot elect a leader. From now on, only a living replica can give it state.
func (r *Replica) tellLiving() {
	generation := r.wanted.Generation
	living := r.wanted.Replicas()
	if generation == 0 || r.group == nil || r.Closed() || r.group.Err() != nil {
		return
	}
	node := r.group.Raft()
	r.data.removal = r.wanted.Removal
	r.data.salvaged = r.wanted.Salvaged && r.self.Replica.Generation() == r.wanted.InitialVoters[0].Generation()
	if err := node.SetLiving(living, func(id raft.ReplicaID) bool {
		return id.Generation() <= generation && !slices.Contains(living, id)
	}); err != nil {
		r.shard.Env().Log.Errorf("JetStream %s cannot change its members: %v", r.stream.Title(), err)
		return
	}
	r.shard.Engine().Ring()
	if node.Status().Last > 0 {
		return
	}
	e := assignment.Emptiness{Generation: generation, Files: len(r.data.retired) > 0 && !r.stream.InMemory()}
	best, last := r.data.bestRetired()
	if e.Files {
		e.LastSeq = uint64(last)
		e.Messages, _ = best.Messages.Held()
		// The terms of a group begin again with each bootstrap.
		if g := best.Group(); len(r.wanted.InitialVoters) > 0 && g.Spec().Replica.Generation() >= r.wanted.InitialVoters[0].Generation() {
			e.Donor = true
			e.Term = uint64(g.Reach().Term)
			e.Index = uint64(g.Reach().Index)
			e.Gaps = g.Reach().Gaps
		}
	}
	if r.stream.InMemory() {
		for _, c := range r.data.retiredConsumers() {
			e.Consumers++
			e.Newest = max(e.Newest, c.Created.UnixNano())
		}
	}
	r.report(func(events assignment.ReplicaEvents) { events.Empty(e) })
}

// begun completes the start of a leadership.
func (r *Replica) begun() {
	st := r.stream
	if r.group.Raft().Status().Rescued {
		r.shard.Env().Losses.Rescues.Add(1)
		r.shard.Env().Log.Warnf("JetStream %s had lost the majority of its replicas. It goes on with the best one that was left, "+
			"which may lack the newest changes (see docs/operations.md#messages-are-lost)", r.stream.Title())
		st.Leader().AdviseQuorumLost()
	}
	if r.bootstrapped && r.wanted.Salvaged {
		r.setVoters()
	}
	if len(r.data.retired) == 0 {
		return
	}
	if r.bootstrapped && st.InMemory() {
		st.Leader().Inherit(r.data.retiredConsumers())
	}
	r.afterCommit(startCommitted{})
}

// bestRetired returns the retired replica with the newest message, or nil.
func (d *streamData) bestRetired() (best *engine.StreamAsset, last store.Seq) {
	for _, g := range d.retired {
		if _, seq := g.Stream().Messages.Bounds(); seq >= last {
			best = g.Stream()
			last = seq
		}
	}
	return best, last
}
