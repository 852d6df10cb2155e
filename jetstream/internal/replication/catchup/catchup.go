package catchup

import (
	"cmp"
	"fmt"
	"time"

	"peregrine/internal/base/logging"
	"peregrine/internal/base/memory"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/state/health"
	stored "peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/internal/transport/fabric"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// Options configure a Mover.
type Options struct {
	Fabric *fabric.Fabric // it has not started yet
	Shards []*engine.Shard
	Clock  func() time.Duration // monotonic
	Log    logging.DebugLog
	// OutstandingBytes is max_outstanding_catchup. The default is 64 MiB or MemoryBytes, and each shard gets at least 1 KiB.
	OutstandingBytes int64
	// MemoryBytes is the memory for installs. Sending may use the same amount again. Each shard can always run one install and one send.
	MemoryBytes int64
	Budget      *memory.Budget
}

// A Mover sends and receives the snapshots of one server.
type Mover struct {
	fabric *fabric.Fabric
	shards []*shard
}

// New returns a mover that is registered with the fabric.
func New(o Options) *Mover {
	m := &Mover{fabric: o.Fabric}
	shards := int64(len(o.Shards))
	outstanding := cmp.Or(o.OutstandingBytes, min(max(o.MemoryBytes, shards*readBytes), 64<<20))
	budget := min(max(outstanding/shards, 1<<10), 1<<30)
	up := func(id peers.ServerID) bool {
		status, _ := o.Fabric.Peer(id)
		return status.Up
	}
	for _, e := range o.Shards {
		find := func(id raft.GroupID) replica {
			if g := e.Group(id); g != nil && g.Err() == nil {
				return group{g}
			}
			return nil
		}
		env := environment{network: o.Fabric, up: up, roundTrip: o.Fabric.RoundTrip, find: find, clock: o.Clock, ring: e.Ring, log: o.Log}
		s := newShard(env, int(budget), o.Fabric.Identity().Run)
		s.memory = uint64(o.MemoryBytes / shards)
		s.size.Attach(o.Budget.Pool(memory.PeerMessages))
		s.buffers.Attach(o.Budget.Pool(memory.Replication))
		m.shards = append(m.shards, s)
	}
	o.Fabric.Handle(peers.PartCatchUp, (*handler)(m))
	o.Fabric.Watch(func(state raft.PeerState) {
		if !state.Up {
			m.broadcast(state.Server, changeDown)
		}
	})
	return m
}

// Attach adds the transfers of a shard to the steps of its raft.
func (m *Mover) Attach(index int, r engine.Replication) engine.Replication {
	s := m.shards[index]
	receive := r.Receive
	step := r.Step
	r.Receive = func() {
		receive()
		s.receive()
	}
	r.Step = func() time.Duration {
		s.step()
		return s.wait(step())
	}
	return r
}

// Send implements raft.Machine.SendSnapshot. It runs on the shard of the group.
func (m *Mover) Send(g *engine.Group, to raft.ReplicaID) {
	id := g.Spec().Group
	m.shards[m.fabric.ShardOf(id)].send(id, group{g}, to)
}

func (m *Mover) broadcast(peer peers.ServerID, c change) {
	for _, s := range m.shards {
		s.post(event{from: peer, change: c})
	}
}

// handler is a mover as a peers.Handler.
type handler Mover

func (h *handler) Connected(peers.Peer)       {}
func (h *handler) Closed(peer peers.ServerID) { (*Mover)(h).broadcast(peer, changeClosed) }

func (h *handler) Room(to peers.ServerID, lane peers.Lane) {
	if lane == peers.LaneSnapshots {
		(*Mover)(h).broadcast(to, changeRoom)
	}
}

func (h *handler) Receive(from peers.ServerID, lane peers.Lane, frame []byte) error {
	m, err := parse(frame)
	switch {
	case err != nil:
		return err
	case lane != peers.LaneSnapshots:
		return fmt.Errorf("frame of a snapshot on lane %d", lane)
	}
	return h.shards[h.fabric.ShardOf(m.group)].deliver(from, m)
}

// group adapts a started engine group to the replica interface.
type group struct{ *engine.Group }

func (g group) ID() raft.ReplicaID                      { return g.Spec().Replica }
func (g group) SnapshotSent(to raft.ReplicaID, ok bool) { g.Raft().SnapshotSent(to, ok) }

func (g group) Title() string {
	id := g.Spec().Group
	if id == assignment.MetaGroup {
		return "meta group"
	}
	if entry, _, err := stored.ReadStream(g.Stream().Meta()); err == nil {
		return health.Name{Account: entry.Account, Stream: entry.Config.Name}.Title()
	}
	return fmt.Sprintf("group %d", id)
}

func (g group) Term() (raft.Term, bool) {
	status := g.Raft().Status()
	return status.Term, status.Role == raft.Leader
}

func (g group) Extent() (e extent) {
	messages := g.Stream().Messages
	_, e.last = messages.Bounds()
	e.messages, e.bytes = messages.Held()
	return e
}

func (g group) OpenSnapshot(to raft.ReplicaID, after store.Seq, ready func(snapshot, error)) {
	g.Group.OpenSnapshot(to, after, func(sn *engine.Snapshot, err error) { ready(sn, err) })
}

func (g group) TakeSnapshot(from peers.ServerID, ready func(store.Seq), done func(error)) install {
	return g.Group.TakeSnapshot(from, ready, done)
}
