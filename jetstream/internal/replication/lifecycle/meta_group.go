package lifecycle

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"peregrine/internal/base/fields"
	"peregrine/internal/seams/survey"
	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// MetaGroup is the controller's handle of the meta group. It implements assignment.Group.
//
// The group is a hidden stream with one message for each key. Followers also get each batch as a whole,
// through engine.Group.Tell, so they need not search the stream for changes.
type MetaGroup struct {
	cluster *Cluster
	shard   *shard
	replica *metaReplica // owned by the shard; nil before Open

	living, lost []raft.ReplicaID // owned by the shard; see SetLiving
}

// MetaGroup returns the handle of the meta group. It is called once.
func (c *Cluster) MetaGroup() *MetaGroup {
	return &MetaGroup{cluster: c, shard: c.shardOf(assignment.MetaGroup)}
}

// metaEntry describes the stream of the meta group. No account has an empty name.
func metaEntry() *replica.StreamEntry {
	return &replica.StreamEntry{
		ID: uint64(assignment.MetaGroup), Revision: 1,
		Config: api.StreamConfig{Name: "_meta_", Storage: api.StorageFile, MaxMsgs: -1, MaxBytes: -1, MaxMsgsPerSubject: -1},
	}
}

// Open implements assignment.Group.
func (g *MetaGroup) Open(self raft.ReplicaID, initialVoters, others []raft.ReplicaID, events assignment.GroupEvents) {
	s := g.shard
	s.Post(func() {
		s.withData(assignment.MetaGroup, func(d *streamData) {
			if g.replica != nil {
				g.replica.leave()
				d.leaveUnserved(g.cluster) // the end of the old replica need not be reported
			}
			r := &metaReplica{cluster: g.cluster, shard: s, events: events}
			entry := metaEntry()
			g.replica = r
			d.leaderState = &r.leaderState
			d.openGroup(groupSpec(assignment.MetaGroup, self, initialVoters, others), entry, entry.Options(nil).Options.Limits,
				func(opened *engine.Group, err error) {
					r.opened(opened, err)
					g.tellLiving()
				})
		})
	})
}

// withLeader runs f on the shard if the local replica leads.
func (g *MetaGroup) withLeader(f func(*metaReplica)) {
	g.shard.Post(func() {
		if r := g.replica; r != nil && r.term != 0 {
			f(r)
		}
	})
}

// Propose implements assignment.Group.
func (g *MetaGroup) Propose(term raft.Term, batch []assignment.Change) {
	g.withLeader(func(r *metaReplica) {
		if r.term == term {
			r.waiting = append(r.waiting, batch)
			r.write()
		}
	})
}

// Confirm calls done on the controller when a majority has confirmed that this server still leads. It does not call done
// if the leadership ends first.
func (g *MetaGroup) Confirm(done func()) {
	g.withLeader(func(r *metaReplica) {
		if round, err := r.group.Raft().Confirm(); err == nil {
			r.confirming = append(r.confirming, confirmation{round, done})
		}
	})
}

type confirmation struct {
	round raft.Round
	done  func()
}

// SetMembers implements assignment.Group.
func (g *MetaGroup) SetMembers(voters, learners []raft.ReplicaID) {
	g.withLeader(func(r *metaReplica) {
		if err := r.group.Raft().SetMembers(voters, learners); err != nil && !errors.Is(err, raft.ErrNotLeader) {
			g.shard.Env().Log.Errorf("JetStream cluster cannot change the members of the meta group: %v", err)
		}
	})
}

// SetLiving implements assignment.Group.
func (g *MetaGroup) SetLiving(living, lost []raft.ReplicaID) {
	g.shard.Post(func() {
		g.living, g.lost = living, lost
		g.tellLiving()
	})
}

func (g *MetaGroup) tellLiving() {
	r := g.replica
	lost := g.lost
	if r == nil || r.group == nil || r.group.Err() != nil || len(g.living) == 0 {
		return
	}
	if err := r.group.Raft().SetLiving(g.living, func(id raft.ReplicaID) bool { return slices.Contains(lost, id) }); err != nil {
		g.shard.Env().Log.Errorf("JetStream cannot rescue the meta group: %v (see docs/operations.md#no-meta-leader)", err)
	}
}

// Transfer implements assignment.Group.
func (g *MetaGroup) Transfer(to raft.ReplicaID, done func(error)) {
	g.shard.Post(func() {
		err := raft.ErrNotLeader
		if r := g.replica; r != nil && r.term != 0 {
			err = r.group.Raft().Transfer(to)
		}
		g.shard.toController(func() { done(err) })
	})
}

// Status describes the local replica and its last checkpoint. done gets zero values if there is no replica, and runs on the controller.
func (g *MetaGroup) Status(done func(raft.Status, *survey.Snapshot)) {
	g.shard.Post(func() {
		var status raft.Status
		var last *survey.Snapshot
		if r := g.replica; r != nil && r.group != nil {
			if r.group.Raft() != nil {
				status = r.group.Raft().Status()
			}
			begun, ended, records := r.group.LastCheckpoint()
			last = &survey.Snapshot{Pending: records, Took: time.Duration(max(ended-begun, 0))}
			if ended != 0 {
				last.Time = time.Unix(0, ended).UTC()
			}
		}
		g.shard.toController(func() { done(status, last) })
	})
}

// metaReplica is the local replica of the meta group on its shard. It implements engine.GroupApp.
type metaReplica struct {
	leaderState
	events     assignment.GroupEvents
	waiting    [][]assignment.Change // the group has been too busy for them
	proposed   []proposedBatch       // not committed yet, oldest first
	confirming []confirmation
	// stale is set if the controller may lack committed batches: those of a former leadership. It then gets
	// the whole content instead of the next batch.
	stale bool
}

type proposedBatch struct {
	changes []assignment.Change
	mark    engine.Mark
}

func (r *metaReplica) opened(g *engine.Group, err error) {
	if err == nil {
		g.ForgoRepairs()
		g.Vouch()
		r.group, err = g, g.Err()
	}
	if err != nil {
		r.Stopped(err)
		return
	}
	r.load()
	r.Changed()
	g.SetApp(r)
}

// load gives the controller the whole content, which must be committed. The content is small, and is
// needed only at a start or after a failure, so load may read the disk on the shard.
func (r *metaReplica) load() {
	messages := r.group.Stream().Messages
	var all []assignment.Change
	var m store.Message
	for from := store.Seq(1); ; from = m.Seq + 1 {
		if err := messages.LoadNext(store.Filter{}, from, &m); errors.Is(err, store.ErrNotFound) {
			break
		} else if err != nil {
			if errors.Is(err, store.ErrCorrupt) { // so the server copies the state again
				err = fmt.Errorf("%w: %w", raft.ErrLostState, err)
			}
			r.group.Stop(err)
			return
		}
		all = append(all, assignment.Change{Key: string(m.Subject), Value: bytes.Clone(m.Payload)})
	}
	r.stale = false
	r.shard.toController(func() { r.events.Loaded(all) })
}

// write turns the waiting batches into changes of the stream, if the group may write.
func (r *metaReplica) write() {
	if len(r.waiting) == 0 || r.group.MayWrite() != nil {
		return
	}
	for _, batch := range r.waiting {
		for _, c := range batch {
			if err := r.store(c); err != nil {
				r.group.Stop(err) // so no part of the batch is proposed
				return
			}
		}
		r.group.Tell(appendBatch(nil, batch))
		r.proposed = append(r.proposed, proposedBatch{batch, r.group.Mark()})
	}
	r.waiting = nil
}

// store replaces or removes the message of a key.
func (r *metaReplica) store(c assignment.Change) error {
	messages := r.group.Stream().Messages
	if old := messages.LastOf([]byte(c.Key)); old != 0 {
		if err := messages.Remove(old); err != nil {
			return err
		}
	}
	if c.Value == nil {
		return nil
	}
	_, err := messages.Append(&store.Message{Subject: []byte(c.Key), Payload: c.Value, Time: r.shard.Now()})
	return err
}

func (r *metaReplica) committed(batch []assignment.Change) {
	r.shard.toController(func() { r.events.Committed(batch) })
}

// Lead implements engine.GroupApp.
func (r *metaReplica) Lead(term raft.Term) {
	if r.stale {
		r.load()
	}
	r.begin(term)
	r.Changed()
}

// Release implements engine.GroupApp.
func (r *metaReplica) Release(safe engine.Mark, confirmed raft.Round) {
	for len(r.confirming) > 0 && r.confirming[0].round <= confirmed {
		r.shard.toController(r.confirming[0].done)
		r.confirming = r.confirming[1:]
	}
	for len(r.proposed) > 0 && r.proposed[0].mark <= safe {
		r.committed(r.proposed[0].changes)
		r.proposed = r.proposed[1:]
	}
}

// Proceed implements engine.GroupApp.
func (r *metaReplica) Proceed() { r.shard.Post(r.write) }

// Follow implements engine.GroupApp.
func (r *metaReplica) Follow() {
	r.leave()
	r.stale = r.stale || len(r.proposed) > 0
	r.waiting = nil
	r.proposed = nil
	r.confirming = nil
	r.Changed()
}

// Applied implements engine.GroupApp.
func (r *metaReplica) Applied(c engine.Change) {
	if r.stale {
		r.load()
		return
	}
	for _, told := range c.Told {
		batch, ok := readBatch(told)
		if !ok {
			r.load()
			return
		}
		r.committed(batch)
	}
}

// Replaced implements engine.GroupApp.
func (r *metaReplica) Replaced() {
	r.shard.data[assignment.MetaGroup].reviewRetired(r.group)
	r.load()
}

// Changed implements engine.GroupApp.
func (r *metaReplica) Changed() {
	r.shard.data[assignment.MetaGroup].reviewRetired(r.group)
	status := r.group.Raft().Status()
	leading := r.term != 0
	r.shard.toController(func() { r.events.Changed(status, leading) })
}

// Unassigned implements engine.GroupApp.
func (r *metaReplica) Unassigned() bool { return false }

// Stopped implements engine.GroupApp.
func (r *metaReplica) Stopped(err error) {
	if errors.Is(err, raft.ErrLostState) {
		r.shard.toController(func() { r.events.Lost(err) })
		return
	}
	if !errors.Is(err, engine.ErrClosing) {
		r.shard.Env().Log.Errorf("JetStream meta layer write error: %v (see docs/operations.md#jetstream-has-stopped)", err)
	}
	if !errors.Is(err, engine.ErrClosing) && !errors.Is(err, engine.ErrVersion) { // a restart could not read a later version either
		r.shard.Config().Health.Halt(fmt.Errorf("JetStream meta layer write error: %w", err))
	}
	if r.group != nil && r.group.Raft() != nil {
		r.Changed()
	}
}

// appendBatch encodes a batch for followers.
//
// Shape, for each change, in uvarints: length of the key | key | 0 for a deletion, else 1 + length of the value | value.
func appendBatch(dst []byte, batch []assignment.Change) []byte {
	for _, c := range batch {
		dst = append(binary.AppendUvarint(dst, uint64(len(c.Key))), c.Key...)
		if c.Value == nil {
			dst = append(dst, 0)
		} else {
			dst = append(binary.AppendUvarint(dst, uint64(len(c.Value))+1), c.Value...)
		}
	}
	return dst
}

// readBatch decodes the result of appendBatch, which is borrowed.
func readBatch(b []byte) (batch []assignment.Change, ok bool) {
	for r := (fields.Reader{Rest: b}); !r.Done(); {
		c := assignment.Change{Key: string(r.Bytes())}
		if size := r.Number(); size > 0 {
			c.Value = append([]byte{}, r.Take(size-1)...)
		}
		if r.Failed() {
			return nil, false
		}
		batch = append(batch, c)
	}
	return batch, true
}

// UsesReserve makes the engine store the changes of the meta group even on a full disk, because they are needed to delete streams.
func (*metaReplica) UsesReserve() {}
