package host

import (
	"cmp"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"peregrine/internal/parts/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/assignment"
	"peregrine/jetstream/internal/directory"
	"peregrine/jetstream/internal/fabric"
	"peregrine/jetstream/internal/port"
	"peregrine/jetstream/internal/replica"
	"peregrine/jetstream/internal/transfer"
	"peregrine/jetstream/internal/written"
	"peregrine/raft"
)

// The controller calls the methods in this file. They post work to the shards, where member.go takes over.

// ClusterConfig has the parts of a server that its members use.
type ClusterConfig struct {
	Shards    []*Shard
	Directory *directory.Directory
	View      *assignment.View
	Writes    *written.Table
	Receivers Receivers
	// Peer describes another server. Any goroutine may call it.
	Peer func(peers.ServerID) (fabric.PeerStatus, bool)
	// Place is fabric.Fabric.Place.
	Place func(group raft.GroupID, shard int)
	// SendSnapshot is raft.Machine.SendSnapshot for all groups. It runs on the shard of the group.
	SendSnapshot func(g *engine.Group, to raft.ReplicaID)
	Network      peers.Sender
	// Stopped is metagroup.Node.SetStopped.
	Stopped func(id assignment.ID, reason string)
	// BalanceDelay and SystemAccount are those of peers.Cluster.
	BalanceDelay  time.Duration
	SystemAccount string
}

// Receivers take the messages of the subjects that a member subscribes to.
type Receivers interface {
	Stream(*Stream) port.Receiver
	// MemberConsumers takes pull requests, acknowledgements and answers to flow control.
	MemberConsumers(*Stream) port.Receiver
	MemberGets(*Stream) port.Receiver
}

// Cluster runs the local members of the streams of a cluster. It implements assignment.Host.
type Cluster struct {
	config ClusterConfig
	stored []assignment.Stored

	// Owned by the controller.
	shards    map[assignment.ID]*Shard // of the streams with data
	replicas  map[assignment.ID]*Replica
	unoffered []*replica.Stored // see offer.go
	balancer  balancer

	leaders       atomic.Int64  // groups that this server leads
	elections     atomic.Uint64 // that it has won
	repairs       atomic.Uint64
	repairBacklog atomic.Int64 // bytes of frames
	copyBytes     atomic.Int64 // of all pullCopies
	draining      atomic.Bool
	stopping      atomic.Bool // see Drain
	drained       atomic.Pointer[func()]
}

// NewCluster returns the host for the members on these shards. stored has the streams of earlier runs.
func NewCluster(config ClusterConfig, stored []*replica.Stored) *Cluster {
	c := &Cluster{config: config, shards: map[assignment.ID]*Shard{}, replicas: map[assignment.ID]*Replica{}}
	for _, found := range slices.DeleteFunc(slices.Clone(stored), isCompanion) {
		if found.Entry.ID == 0 {
			c.keepUnoffered(found)
			continue
		}
		id, s := assignment.ID(found.Entry.ID), config.Shards[found.Shard]
		unused := func() {
			s.config.Env.Log.Errorf("JetStream has two replicas of stream '%s > %s': the files of %016x are not used", found.Entry.Account, found.Entry.Config.Name, uint64(found.ID))
		}
		earlier := c.shards[id]
		if earlier != nil && earlier != s {
			unused()
			continue
		}
		c.shards[id] = s
		s.post(func() {
			s.withData(id, func(d *streamData) {
				if !d.add(found, config.View.Self()) {
					unused()
				} else if id != assignment.MetaGroup {
					d.leaveUnserved(c)
				}
			})
		})
		if id != assignment.MetaGroup && earlier == nil {
			c.stored = append(c.stored, assignment.Stored{ID: id, Account: found.Entry.Account, Name: found.Entry.Config.Name})
		}
	}
	c.takeCompanions(stored)
	return c
}

// Stored implements assignment.Host.
func (c *Cluster) Stored() []assignment.Stored { return c.stored }

// shardOf returns the shard of a group. New streams without a group are spread in the same way.
func (c *Cluster) shardOf(id raft.GroupID) *Shard {
	return c.config.Shards[uint64(id)%uint64(len(c.config.Shards))]
}

// Replica is the controller's handle of a member. It implements assignment.Replica.
type Replica struct {
	cluster *Cluster
	wanted  *assignment.Stream
	events  assignment.ReplicaEvents
	member  *member // nil after Close
}

// Open implements assignment.Host.
func (c *Cluster) Open(a *assignment.Stream, events assignment.ReplicaEvents) assignment.Replica {
	r := &Replica{cluster: c, wanted: a, events: events}
	c.replicas[a.ID] = r
	r.open()
	return r
}

func (r *Replica) open() {
	c, a := r.cluster, r.wanted
	s := c.shards[a.ID]
	if s == nil {
		s = c.shardOf(a.ID)
		c.shards[a.ID] = s
	}
	m := newMember(r, s)
	r.member = m
	m.stream.handle.Account.AddStream(m.stream.handle)
	s.post(func() { s.withData(a.ID, m.open) })
}

// Assign implements assignment.Replica.
func (r *Replica) Assign(a *assignment.Stream) {
	self := r.cluster.config.View.Self()
	old, m := r.wanted, r.member
	was, _ := old.On(self)
	is, stays := a.On(self)
	switch r.wanted = a; {
	case m == nil:
	case stays && (is.Replica != was.Replica || a.Group != old.Group && old.Group != 0):
		r.reopen()
	default:
		m.shard.post(func() { m.assign(a) })
	}
}

// Describe implements assignment.Replica.
func (r *Replica) Describe(done func(*api.StreamInfo)) {
	if m := r.member; m == nil {
		r.cluster.config.Shards[0].config.Controller(func() { done(nil) })
	} else {
		m.stream.Do(func() { m.describe(done) })
	}
}

// Restore returns the target for the archive of a stream whose assignment is restoring, or nil after Close.
// All steps of the restore fail unless the member leads from the first to the last.
func (r *Replica) Restore() transfer.Target {
	if r.member == nil {
		return nil
	}
	return r.member.stream.NewRestore()
}

// Close implements assignment.Replica.
func (r *Replica) Close() {
	if r.member != nil {
		r.stop()
		delete(r.cluster.replicas, r.wanted.ID)
	}
}

// reopen replaces the member by a new one with the same data.
func (r *Replica) reopen() {
	r.stop()
	r.open()
}

// stop ends the member, and keeps its data.
func (r *Replica) stop() {
	m := r.detach()
	m.shard.post(m.close)
}

// detach takes the member out of the directory. Its events no longer reach the controller.
func (r *Replica) detach() *member {
	m := r.member
	r.member = nil
	r.cluster.config.Stopped(r.wanted.ID, "")
	m.stream.handle.Account.RemoveHandle(m.stream.handle)
	return m
}

// Delete implements assignment.Host.
func (c *Cluster) Delete(id assignment.ID, done func()) {
	var m *member
	if r := c.replicas[id]; r != nil {
		m = r.detach()
	}
	c.forget(id, done, func(d *streamData, gone func()) {
		if m != nil {
			m.end(true)
		}
		d.delete()
		gone()
	})
}

// Release implements assignment.Host.
func (c *Cluster) Release(id assignment.ID, removal uint32, done func()) {
	c.forget(id, done, func(d *streamData, gone func()) { d.release(removal, gone) })
}

// forget lets end dispose of the data of a stream on its shard. done runs on the controller when the result is durable.
func (c *Cluster) forget(id assignment.ID, done func(), end func(d *streamData, gone func())) {
	s := cmp.Or(c.shards[id], c.shardOf(id))
	delete(c.replicas, id)
	delete(c.shards, id)
	s.post(func() {
		s.withData(id, func(d *streamData) {
			end(d, func() {
				delete(s.data, id)
				s.AfterSafe(func() { s.config.Controller(done) })
			})
		})
	})
}

// Linked tells the mirrors and sources of an account that the server has a new link to another server, which
// may have their origins.
func (c *Cluster) Linked(account string) {
	c.wakeCopies(func(name string) bool { return name == account })
}

// wakeCopies is Linked for some accounts.
func (c *Cluster) wakeCopies(of func(account string) bool) {
	for _, id := range slices.Sorted(maps.Keys(c.replicas)) {
		r := c.replicas[id]
		if cfg := r.wanted.Config; of(r.wanted.Account) && (cfg.Mirror != nil || len(cfg.Sources) > 0) {
			r.member.stream.Linked()
		}
	}
}

func (c *Cluster) countLeaders(by int64) {
	if c.leaders.Add(by) == 0 {
		if done := c.drained.Swap(nil); done != nil {
			(*done)()
		}
	}
}
