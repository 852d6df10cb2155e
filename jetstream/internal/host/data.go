package host

import (
	"errors"
	"fmt"
	"time"

	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/assignment"
	"peregrine/jetstream/internal/replica"
	"peregrine/jetstream/internal/timers"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// streamData is the stored data of one stream of a cluster. It outlives the members that serve it.
type streamData struct {
	shard  *Shard
	asset  *engine.StreamAsset // nil: there is none, or the engine could not open it
	stored *replica.Stored     // as the start has found it; nil after the first use
	office *office             // of the open member of a group; may be nil

	unserved    *unserved    // the last one; nil without a group
	stopped     *member      // see stopped.go; may be nil
	definitions *definitions // may be nil
	unopened    []engine.ID  // companions that the engine could not open this time

	doubted  bool            // see openGroup
	former   []*engine.Group // see former.go; oldest first
	salvaged bool            // the group has begun with a damaged replica, so the former ones may have more
	removal  uint32          // assignment.Stream.Removal, as the last member has known it
	measured bool            // makeRoom has looked at the disk

	creating bool
	waiting  []func(*streamData) // for the end of the creation
}

// withData calls f with the data of a stream, after a creation that is under way.
func (s *Shard) withData(id assignment.ID, f func(*streamData)) {
	d := s.data[id]
	if d == nil {
		d = new(streamData)
		s.data[id] = d
	}
	if d.shard = s; d.creating {
		d.waiting = append(d.waiting, func(*streamData) { s.withData(id, f) })
		return
	}
	f(d)
}

// add takes a replica that the start has found. It returns false if the stream has other data that is no group.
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
	d.asset, d.stored = found.Asset, found
	return true
}

// delete deletes the data, if there is any. No member may use it.
func (d *streamData) delete() {
	d.dropFormer(false)
	d.dropDefinitions()
	d.deletePresent()
}

// release disposes of the data of a server that has left its stream. The group is known to have all that a working member
// had. Other data may be the last copy of some messages, so it is kept. No member may use the data.
func (d *streamData) release(removal uint32, gone func()) {
	d.dropDefinitions()
	switch {
	case d.asset == nil: // files that the engine could not open stay, and the next start reports them
	case d.asset.Group() == nil: // a member leaves only after it has become a group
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
	d.dropFormer(true)
	gone()
}

func (d *streamData) deletePresent() {
	s := d.shard
	switch {
	case d.asset != nil:
		s.clearHealth(d.asset.ID())
		s.engine.DeleteStream(d.asset)
	case d.stored != nil:
		s.clearHealth(d.stored.ID)
		s.engine.Forget(d.stored.ID)
	}
	d.asset, d.stored = nil, nil
}

// openGroup calls done with the group that has the ids in spec. The meta group has replaced any other
// replica, see former.go. entry describes a new replica.
func (d *streamData) openGroup(spec engine.GroupSpec, entry *replica.StreamEntry, limits store.Limits, done func(*engine.Group, error)) {
	// The only records of a new replica are in the log, so damage can leave no trace of one that has voted.
	if at := d.shard.config.LogDamaged; !at.IsZero() && entry.Created.Before(at) && d.asset == nil && !d.doubted {
		d.doubted = true
		done(nil, fmt.Errorf("%w: it may have been in a damaged range of the log", raft.ErrLostState))
		return
	}
	if d.asset != nil && d.asset.Group() != nil {
		g := d.asset.Group()
		if d.stored = nil; g.Spec().Group == spec.Group && g.Spec().Replica == spec.Replica {
			done(g, nil)
			return
		}
		d.retire(g)
		d.asset = nil
	}
	if d.asset != nil {
		d.shard.config.Env.Log.Warnf("JetStream moves the old data of stream '%s > %s' to quarantine, because the stream has begun again without it", entry.Account, entry.Config.Name)
		d.setAside(func() { d.openGroup(spec, entry, limits, done) })
		return
	}
	d.deletePresent()
	o := entry.Options(d.shard.config.Keys(entry.Account, entry.Config.Name))
	o.Options.Limits, d.creating = limits, true
	d.shard.engine.CreateGroup(spec, entry.Encode(), o, func(g *engine.Group, err error) {
		if err == nil {
			d.asset = g.Stream()
		}
		done(g, err)
		d.created()
	})
}

// asideRetry is the time between two looks at the last checkpoint of a stream that moves to quarantine.
const asideRetry = 10 * time.Millisecond

// aside is the move of a stream without a group to quarantine. Other work on the data waits for it.
type aside struct {
	data  *streamData
	timer timers.Timer
	then  func() // begins a creation, or calls created
}

func (d *streamData) setAside(then func()) {
	a := &aside{data: d, then: then}
	a.timer, d.creating = timers.New(a), true
	a.Fire()
}

// Title implements timers.Owner.
func (a *aside) Title() string { return "a stream that moves to quarantine" }

// Fire implements timers.Owner.
func (a *aside) Fire() (more bool) {
	d, s := a.data, a.data.shard
	if !s.engine.SetAside(d.asset) {
		s.armIn(&a.timer, asideRetry)
		return false
	}
	s.clearHealth(d.asset.ID())
	d.asset, d.stored, d.doubted = nil, nil, true // it had no group, so it has never voted
	a.then()
	return false
}

// created ends the creation of a group, and does the work that has waited for it.
func (d *streamData) created() {
	waiting := d.waiting
	d.creating, d.waiting = false, nil
	for _, f := range waiting {
		f(d)
	}
	d.shard.engine.Ring()
}

// groupSpec describes the replica self of a group with these founders and present members.
func groupSpec(group raft.GroupID, self raft.ReplicaID, founders, members []raft.ReplicaID) engine.GroupSpec {
	for _, founder := range founders {
		if founder == self {
			return engine.GroupSpec{Group: group, Replica: self, Voters: founders}
		}
	}
	return engine.GroupSpec{Group: group, Replica: self, Voters: members, Join: true}
}
