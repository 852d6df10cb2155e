package lifecycle

import (
	"cmp"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/replication/intake"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/transfer"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/internal/transport/fabric"
	"peregrine/jetstream/internal/transport/watermarks"
	"peregrine/raft"
)

// The controller calls the methods in this file. They post work to the shards, where replica.go takes over.

// Config has the parts of a server that its replicas use.
type Config struct {
	Shards    []*host.Shard
	Directory *directory.Directory
	View      *assignment.View
	Writes    *watermarks.Table
	Receivers Receivers
	Numbered  *intake.Router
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

// Receivers take the messages of the subjects that a replica subscribes to.
type Receivers interface {
	Stream(*host.Stream) port.Receiver
	// ReplicaConsumers takes pull requests, acknowledgements and flow control responses.
	ReplicaConsumers(*host.Stream) port.Receiver
	ReplicaGets(*host.Stream) port.Receiver
}

// Cluster runs the local replicas of the streams of a cluster. It implements assignment.Host.
type Cluster struct {
	config Config
	shards []*shard
	stored []assignment.Stored

	// Owned by the controller.
	homes     map[assignment.ID]*shard // of the streams with data
	replicas  map[assignment.ID]*Handle
	unoffered []*replica.Stored // preexisting streams that the meta group has not been offered yet
	balancer  balancer

	leaders   atomic.Int64  // groups that this server leads
	elections atomic.Uint64 // that it has won
	repairs   atomic.Uint64
	draining  atomic.Bool
	stopping  atomic.Bool // the server transfers all its leaderships
	drained   atomic.Pointer[func()]
}

// NewCluster returns the host for the replicas on these shards. stored has the streams of earlier runs.
func NewCluster(config Config, stored []*replica.Stored) *Cluster {
	c := &Cluster{config: config, homes: map[assignment.ID]*shard{}, replicas: map[assignment.ID]*Handle{}}
	for _, s := range config.Shards {
		c.shards = append(c.shards, c.newShard(s))
	}
	for _, found := range slices.DeleteFunc(slices.Clone(stored), isCompanion) {
		if found.Entry.ID == 0 {
			c.keepUnoffered(found)
			continue
		}
		id := assignment.ID(found.Entry.ID)
		s := c.shards[found.Shard]
		unused := func() {
			s.Env().Log.Errorf("JetStream has two replicas of stream '%s > %s': the files of %016x are not used", found.Entry.Account,
				found.Entry.Config.Name, uint64(found.ID))
		}
		earlier := c.homes[id]
		if earlier != nil && earlier != s {
			unused()
			continue
		}
		c.homes[id] = s
		s.Post(func() {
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
func (c *Cluster) shardOf(id raft.GroupID) *shard {
	return c.shards[uint64(id)%uint64(len(c.shards))]
}

// Handle is the controller's handle of a replica. It implements assignment.Replica.
type Handle struct {
	cluster *Cluster
	wanted  *assignment.Stream
	events  assignment.ReplicaEvents
	replica *Replica // nil after Close
}

// Open implements assignment.Host.
func (c *Cluster) Open(a *assignment.Stream, events assignment.ReplicaEvents) assignment.Replica {
	h := &Handle{cluster: c, wanted: a, events: events}
	c.replicas[a.ID] = h
	h.open()
	return h
}

func (h *Handle) open() {
	c := h.cluster
	a := h.wanted
	s := c.homes[a.ID]
	if s == nil {
		s = c.shardOf(a.ID)
		c.homes[a.ID] = s
	}
	r := newReplica(h, s)
	h.replica = r
	r.stream.Handle().Account.AddStream(r.stream.Handle())
	s.Post(func() { s.withData(a.ID, r.open) })
}

// Assign implements assignment.Replica.
func (h *Handle) Assign(a *assignment.Stream) {
	self := h.cluster.config.View.Self()
	old := h.wanted
	r := h.replica
	was, _ := old.On(self)
	is, stays := a.On(self)
	h.wanted = a
	switch {
	case r == nil:
	case stays && (is.Replica != was.Replica || (a.Group != old.Group && old.Group != 0)):
		h.reopen()
	default:
		r.shard.Post(func() { r.assign(a) })
	}
}

// Describe implements assignment.Replica.
func (h *Handle) Describe(done func(*api.StreamInfo)) {
	answer := func(info *api.StreamInfo) { h.cluster.shards[0].toController(func() { done(info) }) }
	if r := h.replica; r == nil {
		answer(nil)
	} else {
		r.stream.Do(func() { r.describe(answer) })
	}
}

// Restore returns the target for the archive of a stream whose assignment is restoring, or nil after Close.
// All steps of the restore fail unless the replica leads from the first to the last.
func (h *Handle) Restore() transfer.Target {
	if h.replica == nil {
		return nil
	}
	return h.replica.stream.NewReplicaRestore(restorePort{h.replica})
}

// Close implements assignment.Replica.
func (h *Handle) Close() {
	if h.replica != nil {
		h.stop()
		delete(h.cluster.replicas, h.wanted.ID)
	}
}

// reopen replaces the replica by a new one with the same data.
func (h *Handle) reopen() {
	h.stop()
	h.open()
}

// stop ends the replica, and keeps its data.
func (h *Handle) stop() {
	r := h.detach()
	r.shard.Post(func() { r.close(false) })
}

// detach takes the replica out of the directory. Its events no longer reach the controller.
func (h *Handle) detach() *Replica {
	r := h.replica
	h.replica = nil
	h.cluster.config.Stopped(h.wanted.ID, "")
	r.stream.Handle().Account.RemoveHandle(r.stream.Handle())
	return r
}

// Delete implements assignment.Host.
func (c *Cluster) Delete(id assignment.ID, done func()) {
	var r *Replica
	if h := c.replicas[id]; h != nil {
		r = h.detach()
	}
	c.forget(id, done, func(d *streamData, gone func()) {
		if r != nil {
			r.close(true)
		}
		d.delete()
		gone()
	})
}

// Release implements assignment.Host.
func (c *Cluster) Release(id assignment.ID, removal uint32, done func()) {
	c.forget(id, done, func(d *streamData, gone func()) { d.release(removal, gone) })
}

// forget calls end to dispose of the data of a stream on its shard. done runs on the controller when the result is durable.
func (c *Cluster) forget(id assignment.ID, done func(), end func(d *streamData, gone func())) {
	s := cmp.Or(c.homes[id], c.shardOf(id))
	delete(c.replicas, id)
	delete(c.homes, id)
	s.Post(func() {
		s.withData(id, func(d *streamData) {
			end(d, func() {
				delete(s.data, id)
				s.SetHasReplicas(len(s.data) > 0)
				s.AfterSync(func() { s.toController(done) })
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
		h := c.replicas[id]
		if cfg := h.wanted.Config; of(h.wanted.Account) && (cfg.Mirror != nil || len(cfg.Sources) > 0) {
			h.replica.stream.Linked()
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

// Retire implements assignment.Host.
func (c *Cluster) Retire(id assignment.ID, generation uint32) {
	s := c.homes[id]
	if s == nil {
		return
	}
	s.Post(func() {
		s.withData(id, func(d *streamData) {
			if d.asset != nil && d.asset.Group() != nil && d.asset.Group().Spec().Replica.Generation() <= generation {
				d.retire(d.asset.Group())
				d.asset = nil
				d.stored = nil
			}
		})
	})
}

// listPulls makes all leaders write their waiting pull requests. Any goroutine may call it.
func (c *Cluster) listPulls() {
	for _, s := range c.shards {
		s.Post(s.listPulls)
	}
}
