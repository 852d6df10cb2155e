package lifecycle

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/timers"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// streamData is the stored data of one stream of a cluster. It outlives the replicas that serve it.
type streamData struct {
	shard       *shard
	asset       *engine.StreamAsset // nil: there is none, or the engine could not open it
	stored      *replica.Stored     // as found at startup; nil after the first use
	leaderState *leaderState        // of the open replica of a group; may be nil

	unserved    *unserved    // the last one; nil without a group
	stopped     *Replica     // see unsupported.go; may be nil
	definitions *definitions // may be nil
	unopened    []engine.ID  // companions that the engine could not open this time

	lossReported bool            // the loss of the data was logged, or needs no report
	retired      []*engine.Group // see retired.go; oldest first
	salvaged     bool            // the group has begun with a damaged replica, so the retired ones may have more
	removal      uint32          // assignment.Stream.Removal, as the last replica has known it
	measured     bool            // makeRoom has looked at the disk

	creating bool
	waiting  []func(*streamData) // for the end of the creation
}

// withData calls f with the data of a stream, after a creation that is in flight.
func (s *shard) withData(id assignment.ID, f func(*streamData)) {
	d := s.data[id]
	if d == nil {
		d = new(streamData)
		s.data[id] = d
		s.SetHasReplicas(true)
	}
	d.shard = s
	if d.creating {
		d.waiting = append(d.waiting, func(*streamData) { s.withData(id, f) })
		return
	}
	f(d)
}

// add registers a replica found at startup. It returns false if the stream has other data that is not a group.
func (d *streamData) add(found *replica.Stored, self raft.ServerID) bool {
	var g *engine.Group
	if found.Asset != nil { // else the engine could not open the stream
		g = found.Asset.Group()
	}
	switch {
	case d.asset == nil:
	case g == nil || d.asset.Group() == nil:
		return false
	case succeeds(g, d.asset.Group(), self):
		d.retire(d.asset.Group())
	default:
		d.retire(g)
		return true
	}
	d.asset = found.Asset
	d.stored = found
	return true
}

// delete deletes the data, if there is any. No replica may use it.
func (d *streamData) delete() {
	d.dropRetired(false)
	d.dropDefinitions()
	d.deletePresent()
}

// release disposes of the data of a server that has left its stream. The group is known to have all that a working replica
// had. Other data may be the last copy of some messages, so it is kept. No replica may use the data.
func (d *streamData) release(removal uint32, gone func()) {
	d.dropDefinitions()
	switch {
	case d.asset == nil: // files that the engine could not open stay, and the next start reports them
	case d.asset.Group() == nil: // a replica leaves only after it has become a group
		d.setAside(func() {
			gone()
			d.created()
		})
		return
	case errors.Is(d.asset.Group().Err(), raft.ErrLostState) || max(d.asset.Group().Spec().Replica.Generation(), d.removal) < removal:
		d.retire(d.asset.Group())
	default:
		d.deletePresent()
	}
	d.dropRetired(true)
	gone()
}

func (d *streamData) deletePresent() {
	s := d.shard
	switch {
	case d.asset != nil:
		s.ClearHealth(d.asset.ID())
		s.Engine().DeleteStream(d.asset)
	case d.stored != nil:
		s.ClearHealth(d.stored.ID)
		s.Engine().Forget(d.stored.ID)
	}
	d.asset = nil
	d.stored = nil
}

// openGroup calls done with the group that has the ids in spec. The meta group has replaced any other
// replica, see retired.go. entry describes a new replica.
func (d *streamData) openGroup(spec engine.GroupSpec, entry *replica.StreamEntry, limits store.Limits, done func(*engine.Group, error)) {
	// The only records of a new replica are in the log, so damage can erase every trace of a replica that has voted.
	if at := d.shard.Config().LogDamaged; !at.IsZero() && entry.Created.Before(at) && d.asset == nil && !d.lossReported {
		d.lossReported = true
		done(nil, fmt.Errorf("%w: it may have been in a damaged range of the log", raft.ErrLostState))
		return
	}
	if d.asset != nil && d.asset.Group() != nil {
		g := d.asset.Group()
		d.stored = nil
		if g.Spec().Group == spec.Group && g.Spec().Replica == spec.Replica {
			done(g, nil)
			return
		}
		d.retire(g)
		d.asset = nil
	}
	if d.asset != nil {
		d.shard.Env().Log.Warnf("JetStream moves the old data of stream '%s > %s' to quarantine, because the stream has begun again without it",
			entry.Account, entry.Config.Name)
		d.setAside(func() { d.openGroup(spec, entry, limits, done) })
		return
	}
	d.deletePresent()
	o := entry.Options(d.shard.Config().Keys(entry.Account, entry.Config.Name))
	o.Options.Limits = limits
	d.creating = true
	d.shard.Engine().CreateGroup(spec, entry.Encode(), o, func(g *engine.Group, err error) {
		if err == nil {
			d.asset = g.Stream()
		}
		done(g, err)
		d.created()
	})
}

// quarantineRetry is the time between two checks of the last checkpoint of a stream that moves to quarantine.
const quarantineRetry = 10 * time.Millisecond

// quarantineMove is the move of a stream without a group to quarantine. Other work on the data waits for it.
type quarantineMove struct {
	data  *streamData
	timer timers.Timer
	then  func() // begins a creation, or calls created
}

func (d *streamData) setAside(then func()) {
	a := &quarantineMove{data: d, then: then}
	a.timer = timers.New(a)
	d.creating = true
	a.Fire()
}

// Title implements timers.Owner.
func (a *quarantineMove) Title() string { return "a stream that moves to quarantine" }

// Fire implements timers.Owner.
func (a *quarantineMove) Fire() (more bool) {
	d := a.data
	s := a.data.shard
	if !s.Engine().SetAside(d.asset) {
		s.ArmIn(&a.timer, quarantineRetry)
		return false
	}
	s.ClearHealth(d.asset.ID())
	d.asset, d.stored, d.lossReported = nil, nil, true // it had no group, so it has never voted
	a.then()
	return false
}

// created ends the creation of a group, and does the work that has waited for it.
func (d *streamData) created() {
	waiting := d.waiting
	d.creating = false
	d.waiting = nil
	for _, f := range waiting {
		f(d)
	}
	d.shard.Engine().Ring()
}

// groupSpec describes the replica self of a group with these initial voters and present replicas.
func groupSpec(group raft.GroupID, self raft.ReplicaID, initialVoters, replicas []raft.ReplicaID) engine.GroupSpec {
	if slices.Contains(initialVoters, self) {
		return engine.GroupSpec{Group: group, Replica: self, Voters: initialVoters}
	}
	return engine.GroupSpec{Group: group, Replica: self, Voters: replicas, Join: true}
}
