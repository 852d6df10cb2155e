package lifecycle

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/replication/growth"
	"peregrine/jetstream/internal/replication/quiesce"
	"peregrine/jetstream/internal/replication/salvage"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// This file has the steps of a leadership, beginning with the state "starting". They run as tasks of the stream.

// leadership describes the current or most recent period in which the replica has led its stream.
type leadership struct {
	log     *groupLog        // nil unless the replica leads a group
	salvage *salvage.Salvage // may be nil
	change  growth.Change

	outputDrain *quiesce.Drain // nil before the first leader transfer

	bootstrapped bool      // it has written the first entry of the stream
	since        int64     // its start, in Unix nanoseconds
	revision     uint64    // of the stream's configuration
	refused      uint64    // the last revision that could not be applied
	reported     uint64    // the last revision that the controller was told
	cancels      []*func() // run at the end of the leadership
}

const (
	// startTimeout is the time for which the start of a leader waits for a repair.
	startTimeout = 2 * time.Second
	// After so many failed starts of a leader, the whole replica is replaced.
	damagedStartsMax = 8
)

// start first waits for any repair to finish, because the leader may need the damaged messages.
func (r *Replica) start(e startDue) {
	now := r.shard.Now()
	e.since = cmp.Or(e.since, now)
	damaged := r.group != nil && (r.group.Examining() || len(r.stream.Asset().Messages.Repairer().Wanted(0, 1)) > 0)
	if damaged && now-e.since < int64(startTimeout) {
		r.repairer.Await(r.expect(e).happen)
		return
	}
	r.prepare()
}

// prepare completes the stream's data and its entry, and then recovers the leader.
func (r *Replica) prepare() {
	if !r.stepSalvage() {
		return
	}
	r.bootstrapped = false
	entry, err := r.leaderEntry()
	if err != nil {
		r.stepDown(err)
		return
	}
	r.stream.Handle().SetConfig(&entry.Config)
	r.revision = entry.Revision
	r.refused = 0
	r.reported = 0
	if entry.Restoring {
		r.enter(restoring)
		r.reportLeads()
		return
	}
	r.recover(entry, recovered{})
}

// stepSalvage does a part of a salvage. It returns true if none is needed any more.
func (r *Replica) stepSalvage() (complete bool) {
	if !r.wanted.Salvaged || r.group == nil {
		return true
	}
	if entry, _, err := replica.ReadStream(r.stream.Asset().Meta()); err != nil || entry.Revision > 0 {
		return true
	}
	if r.state != salvaging {
		r.enter(salvaging)
		r.salvage = salvage.New(r.stream, repairPort{r}, r.expect(rangeSalvaged{}).finish)
	}
	complete, err := r.salvage.Step()
	if err != nil {
		r.stepDown(err)
	}
	return complete && err == nil
}

// leaderEntry returns the stream's entry. The first leader of a group writes it.
func (r *Replica) leaderEntry() (*replica.StreamEntry, error) {
	entry, unsupported, err := replica.ReadStream(r.stream.Asset().Meta())
	switch {
	case err != nil:
		return nil, err
	case unsupported != "":
		return nil, errors.New(unsupported)
	case entry.Revision > 0:
		return entry, nil
	}
	entry = r.entry(r.wanted.Revision)
	r.bootstrapped = true
	r.stream.Journal().Configure(entry)
	messages := r.stream.Asset().Messages
	o := entry.Options(nil).Options
	if err = messages.SetLimits(o.Limits); err == nil && o.FirstSeq > 1 {
		_, err = messages.Compact(o.FirstSeq)
	}
	return entry, err
}

// stepDown gives up a stream whose leader cannot start.
func (r *Replica) stepDown(err error) {
	if errors.Is(err, replica.ErrUnsupported) {
		r.stopForConsumer()
		return
	}
	if r.group != nil && (errors.Is(err, store.ErrCorrupt) || errors.Is(err, fs.ErrNotExist)) {
		r.damagedStarts++
		if r.damagedStarts < damagedStartsMax {
			r.group.Damaged(err) // the replica reloads, and its next start waits for the repair
			return
		}
		err = fmt.Errorf("%w: %w", raft.ErrLostState, err)
	}
	if r.group != nil {
		r.group.Stop(err) // another replica takes over, and Stopped reports the error
		return
	}
	r.stream.Resign()
	r.shard.Config().Health.Lost(r.stream.Asset().ID(), err)
	r.fail(err, api.ErrStreamOfflineReason.With("could not be recovered: "+err.Error()))
}

// recover starts the leader of a stream with complete data.
func (r *Replica) recover(entry *replica.StreamEntry, e recovered) {
	r.enter(recovering)
	r.stream.StartLeader(entry, nil, e.restored != nil, r.expect(e).finish)
}

func (r *Replica) endRecovery(e recovered, err error) {
	if err != nil {
		r.stepDown(err)
	} else {
		r.serve(e.restored != nil)
	}
	if e.restored != nil {
		e.restored(err)
	}
}

// serve lets a recovered leader take requests.
func (r *Replica) serve(fromArchive bool) {
	st := r.stream
	r.enter(leading)
	r.since = r.shard.Now()
	st.SetLeads(true)
	if r.group != nil {
		r.begun()
		r.readChoice()
		r.damagedStarts = 0
		r.successor.Succeed(r.handover.Inherited())
	}
	companion{r}.recallConsumers(fromArchive)
	r.intake.Lead()
	r.handover.TakeOver()
	st.Leader().AnnounceConsumers()
	r.reconcile()
	if r.group != nil {
		st.Leader().AdviseElected()
		r.intake.ResumeBatches()
		r.gets.Review()
	}
}

// reconcile makes a leader apply the wanted configuration, subscribe, and report both.
func (r *Replica) reconcile() {
	if r.state != leading {
		return
	}
	if a := r.wanted; a.Revision > max(r.revision, r.refused) {
		r.enter(configuring)
		r.stream.Leader().Configure(a.Config, a.Revision, r.expect(configured{a.Revision}).finish)
		return
	}
	r.Resubscribe()
	r.reportLeads()
	r.reportSettled()
	if r.group == nil && growth.Converts(r.wanted, r.Self()) {
		r.conversion.Try()
	}
}

// endConfiguring takes the leader's verdict on a revision.
func (r *Replica) endConfiguring(revision uint64, err error) {
	r.enter(leading)
	if err == nil {
		r.revision = revision
		r.stream.Meter().Recount()
	} else {
		r.refused = revision
		r.afterCommit(refusalCommitted{revision, r.stream.Handle().Config(), api.ErrStreamUpdate.WithError(err)})
	}
	r.reconcile()
}

// reportLeads reports the leadership and its revision to the controller once that revision is committed.
func (r *Replica) reportLeads() {
	if r.revision > r.reported {
		r.reported = r.revision
		r.afterCommit(revisionCommitted{r.term, r.revision})
	}
}

// describe is Handle.Describe on the shard.
func (r *Replica) describe(answer func(*api.StreamInfo)) {
	if !r.stream.Leads() {
		answer(nil)
		return
	}
	r.afterCommit(infoCommitted{r.stream.Leader().ChangedInfo(), r.UntilEnd(func() { answer(nil) }), answer})
}

// UntilEnd is for work whose caller needs an answer in any case. cancel runs at the end of the leadership,
// unless inTime was called before. After cancel, inTime returns false.
func (r *Replica) UntilEnd(cancel func()) (inTime func() bool) {
	r.cancels = append(r.cancels, &cancel)
	return func() bool {
		i := slices.Index(r.cancels, &cancel)
		if i >= 0 {
			r.cancels = slices.Delete(r.cancels, i, i+1)
		}
		return i >= 0
	}
}

// endLeadership ends the subscriptions of a leader that has gone, and answers its waiters.
func (r *Replica) endLeadership() {
	r.stream.SetLeads(false)
	r.intake.End()
	r.planned.end()
	cancels := r.cancels
	r.cancels = nil
	for _, cancel := range cancels {
		(*cancel)()
	}
	r.Resubscribe()
}

// restorePort is a replica as a host.RestoringReplica.
type restorePort struct{ *Replica }

func (r restorePort) Restoring() bool             { return r.state == restoring }
func (r restorePort) Entry() *replica.StreamEntry { return r.entry(r.revision) }

func (r restorePort) Restored(entry *replica.StreamEntry, done func(error)) {
	if r.group != nil {
		r.group.ForgetIDs() // the group has not seen the ids of the archive's messages
	}
	r.recover(entry, recovered{restored: done})
}
