package lifecycle

import (
	"errors"

	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/replication/growth"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/state/output"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/raft"
)

// This file has the calls of a replica's group. They come outside the turns of the shard.

var _ engine.GroupApp = (*Replica)(nil)

// groupOpened makes the replica the application of its group.
func (r *Replica) groupOpened(g *engine.Group, err error) {
	switch {
	case r.Closed():
	case err != nil:
		r.failCreation(err)
	case g.Err() != nil:
		r.stopped(g.Stream().ID(), g.Err())
	default:
		r.setGroup(g)
		r.stream.Attach(g.Stream())
		r.alignCompression()
		r.tellLiving()
		r.becomeFollower()
		g.SetApp(r)
	}
}

func (r *Replica) setGroup(g *engine.Group) {
	r.group = g
	r.data.leaderState = &r.leaderState
	r.gets.SetGroup(g)
	r.successor.SetGroup(g)
}

// leaveGroup ends the replica's part as the application of its group.
func (r *Replica) leaveGroup(deleted bool) {
	r.leave()
	if r.stream.Led() && deleted {
		r.barrier.Close()
		r.stream.DeleteLeader(true)
	}
	r.demote(false)
	r.gets.OfferWitness(false)
	r.data.leaveUnserved(r.cluster)
}

// beginEpoch drops the held output and the expected events. The output of the new epoch waits for log.
func (r *Replica) beginEpoch(log output.Log) {
	if r.barrier != nil {
		r.barrier.Close()
	}
	r.barrier = r.shard.Output().NewBarrier(log)
	r.turns.busyAt = 0
	r.gets.Reset()
	r.outputDrain = nil
	r.stream.BeginEpoch(r.barrier)
	r.shard.Engine().Ring() // for the backlog
}

// Lead implements engine.GroupApp.
func (r *Replica) Lead(term raft.Term) {
	st := r.stream
	r.begin(term)
	_, last := st.Asset().Messages.Bounds()
	r.handover.Elected(last == 0 || r.Growing())
	r.log = &groupLog{cluster: r.cluster, shard: r.shard, group: r.group}
	r.change = growth.Change{}
	r.salvage = nil
	if r.Growing() {
		r.leadOn()
		return
	}
	r.enter(starting)
	r.beginEpoch(r.log)
	r.setVoters()
	st.Log().Noticef("JetStream cluster new stream leader for '%s > %s' (term %d, %s)",
		r.wanted.Account, st.Handle().Name, term, r.group.Raft().Status().Cause)
	st.Do(r.expect(startDue{}).happen)
}

// Follow implements engine.GroupApp.
func (r *Replica) Follow() {
	if !r.leave() {
		return
	}
	st := r.stream
	status := r.group.Raft().Status()
	switch {
	case status.Role == raft.Leader && status.Reloading:
		st.Log().Noticef("JetStream cluster %s is no longer led here (it gives up the changes that are not committed)", st.Title())
	case status.Cause != raft.CauseNoQuorum:
		st.Log().Noticef("JetStream cluster %s is no longer led here (%s)", st.Title(), status.Cause)
	default:
		st.SetPullsPassed(false)
		st.Log().Warnf("JetStream cluster stream '%s > %s' has NO quorum, stalled", r.wanted.Account, st.Handle().Name)
		if st.Leads() {
			st.Leader().AdviseQuorumLost()
		}
	}
	transferred := status.Role == raft.Follower && status.Cause == raft.CauseTransfer
	r.demote(transferred)
}

// demote drops the held output, ends the leader if there is one, and tells the controller.
func (r *Replica) demote(transferred bool) {
	if r.log != nil && r.group.Safe() < r.group.Mark() { // the next leader may lack the list of pull requests
		r.stream.SetPullsPassed(false)
	}
	r.gets.NoteLed()
	r.barrier.Close()
	r.stream.EndPause() // its changes are not proposed any more, so the group reloads
	r.stream.Demote()
	r.becomeFollower()
	r.endLeadership()
	r.handover.End()
	if !r.Closed() {
		r.report(func(e assignment.ReplicaEvents) { e.Follows(transferred) })
	}
}

// becomeFollower begins an epoch without a leader. A replica that has failed or is closed stays so.
func (r *Replica) becomeFollower() {
	r.log = nil
	r.beginEpoch(committedLog{})
	if r.Closed() {
		return
	}
	if !r.Failed() {
		r.enter(following)
	}
	r.stream.ServeAsFollower()
	r.readEntry()
	r.measure()
	r.Changed()
}

// readEntry takes the configuration of a follower from its store.
func (r *Replica) readEntry() {
	if entry, _, err := replica.ReadStream(r.stream.Asset().Meta()); err == nil && entry.Revision > 0 {
		r.stream.Handle().SetConfig(&entry.Config)
		r.stream.Meter().Recount()
	}
	r.gets.OfferWitness(r.stream.Linearizable())
	r.Resubscribe()
}

// measure counts a follower's messages toward the usage of its account.
func (r *Replica) measure() {
	st := r.stream
	if _, bytes := st.Asset().Messages.Held(); bytes != st.Meter().Used() && st.InMemory() {
		st.Meter().Set(bytes, st.Asset().Messages.Resident())
	} else if bytes != st.Meter().Used() {
		st.Meter().Set(bytes, 0)
	}
}

// Release implements engine.GroupApp.
func (r *Replica) Release(_ engine.Mark, confirmed raft.Round) {
	if r.log == nil {
		return
	}
	r.log.confirmed = output.Round(confirmed)
	r.barrier.Release()
	if r.turns.busyAt != 0 || r.stream.Backlog() > 0 {
		r.shard.Engine().Ring()
	}
}

// Awaited lets the engine delay entries that no output waits for.
func (r *Replica) Awaited() engine.Mark {
	if r.log == nil {
		return 0
	}
	return engine.Mark(r.barrier.Needed())
}

// WritesDirectly lets the engine write large messages only once.
func (r *Replica) WritesDirectly() bool { return true }

// TakeCallers lets the engine gather the clients that wait for their answers.
func (r *Replica) TakeCallers() int {
	if r.log == nil {
		return 0
	}
	return r.barrier.TakeCallers()
}

// ReadsOnlyAtLeader lets the engine tell followers late that messages are committed.
func (r *Replica) ReadsOnlyAtLeader() bool {
	if r.log == nil {
		return false
	}
	config := r.stream.Handle().Config()
	return !config.AllowDirect && !config.MirrorDirect
}

// Proceed implements engine.GroupApp.
func (r *Replica) Proceed() { r.shard.Engine().Ring() }

// Applied implements engine.GroupApp.
func (r *Replica) Applied(c engine.Change) {
	for _, note := range c.Told {
		r.handover.Hear(note)
		r.successor.Hear(note)
	}
	r.measure()
	if announcer := r.shard.Config().Announcer; announcer.LacksMemory() {
		announcer.NoteGrowth(r.wanted.Account, r.stream.Handle().Name)
	}
	if !c.Meta {
		r.gets.Applied()
		return
	}
	r.data.dropDefinitions() // another server has bootstrapped the group
	r.readEntry()
	r.Changed()
}

// Replaced implements engine.GroupApp.
func (r *Replica) Replaced() {
	if r.Growing() { // no Follow ends the leader from before the group
		r.enter(following)
		r.demote(false)
	}
	r.becomeFollower()
	r.handover.MissNotes()
}

// Changed implements engine.GroupApp.
func (r *Replica) Changed() {
	r.successor.WatchLeader()
	r.data.reviewRetired(r.group)
	r.handover.ReviewLeader()
	r.repairer.Review(!r.Closed() && !r.stream.Paused())
	r.gets.Review()
	if r.changing() {
		r.handOverIfLeaving()
		r.stream.Do(r.reportSettled)
	}
}

// Unassigned implements engine.GroupApp.
func (r *Replica) Unassigned() bool { return false }

// Stopped implements engine.GroupApp.
func (r *Replica) Stopped(err error) {
	grew := r.Growing()
	r.gets.Reset()
	r.stopped(r.stream.Asset().ID(), err)
	if grew { // no Follow ends the leader from before the group
		r.demote(false)
	}
	r.handover.End()
	r.Resubscribe()
}

func (r *Replica) stopped(id engine.ID, err error) {
	if r.wanted.Config.Storage != api.StorageMemory || !errors.Is(err, raft.ErrLostState) { // each restart loses memory
		r.shard.Config().Health.Stopped(id, err)
	}
	r.fail(err, api.ErrStreamOfflineReason.With(err.Error()))
}
