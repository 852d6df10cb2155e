package host

import (
	"fmt"

	"peregrine/internal/raft"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/assignment"
	"peregrine/jetstream/internal/replica"
	"peregrine/jetstream/store"
)

// streamData is the stored data of one stream of a cluster. It outlives the members that serve it.
type streamData struct {
	shard  *Shard
	asset  *engine.StreamAsset // nil: there is none, or the engine could not open it
	stored *replica.Stored     // as the start has found it; nil after the first use
	office *office             // of the open member of a group; may be nil

	doubted  bool // see openGroup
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

// delete deletes the data, if there is any. No member may use it.
func (d *streamData) delete() {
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

// openGroup calls done with the group that has the ids in spec. Data of another replica is deleted: the meta
// group has replaced that replica. entry describes a new replica.
func (d *streamData) openGroup(spec engine.GroupSpec, entry *replica.StreamEntry, limits store.Limits, done func(*engine.Group, error)) {
	if d.asset != nil {
		if g := d.asset.Group(); g != nil && g.Spec().Group == spec.Group && g.Spec().Replica == spec.Replica {
			d.stored = nil
			done(g, nil)
			return
		}
	}
	// The only records of a new replica are in the log, so damage can leave no trace of one that has voted.
	if at := d.shard.config.LogDamaged; !at.IsZero() && entry.Created.Before(at) && d.asset == nil && !d.doubted {
		d.doubted = true
		done(nil, fmt.Errorf("%w: it may have been in a damaged range of the log", raft.ErrLostState))
		return
	}
	d.delete()
	o := entry.Options(d.shard.config.Keys(entry.Account, entry.Config.Name))
	o.Options.Limits, d.creating = limits, true
	d.shard.engine.CreateGroup(spec, entry.Encode(), o, func(g *engine.Group, err error) {
		waiting := d.waiting
		if d.creating, d.waiting = false, nil; err == nil {
			d.asset = g.Stream()
		}
		done(g, err)
		for _, f := range waiting {
			f(d)
		}
		d.shard.engine.Ring()
	})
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
