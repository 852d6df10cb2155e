package lifecycle

import (
	"slices"

	"peregrine/internal/base/memory"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/replication/repair"
	"peregrine/jetstream/internal/replication/salvage"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// repairPort is a replica as a repair.Replica and a salvage.Replica.
type repairPort struct{ *Replica }

func (r repairPort) Group() repair.Group           { return r.group }
func (r repairPort) Status() raft.Status           { return r.group.Raft().Status() }
func (r repairPort) Up(id peers.ServerID) bool     { return r.cluster.config.View.Up(id) }
func (r repairPort) Name(id peers.ServerID) string { return r.cluster.serverName(id) }
func (r repairPort) Wants(seq store.Seq) bool      { return r.stream.Asset().Messages.Repairer().Wants(seq) }
func (r repairPort) MayRemove() bool               { return r.term != 0 && r.stream.Led() }
func (r repairPort) Remove(lost []store.Seq)       { r.stream.Leader().GiveUp(lost) }
func (r repairPort) HandOver()                     { _ = r.handOver(0) } // the repair tries again

func (r repairPort) ForgetIDs() { r.group.ForgetIDs() }

func (r repairPort) BestRetired() (salvage.Retired, store.Seq) {
	asset, last := r.data.bestRetired()
	return salvage.RetiredOf(asset), last
}

func (r repairPort) Working() bool { return r.group != nil && !r.Closed() && r.group.Err() == nil }

func (r repairPort) HasStore() bool {
	return r.Working() && (r.stream.Leads() || r.term != 0 || r.group.Committed())
}

func (r repairPort) SetDamaged(damaged bool) {
	if damaged {
		r.group.Raft().SetReluctant(true)
	} else {
		r.drain() // keeps the low priority if that has another reason
	}
}

func (r repairPort) Encode(f repair.Frame) []byte {
	f.Stream, f.Group = r.wanted.ID, r.wanted.Group
	return f.Encode()
}

func (r repairPort) Send(to peers.ServerID, frame []byte) {
	r.cluster.config.Network.Send(to, peers.LaneRequests, frame)
}

func (r repairPort) Committed() *store.Messages {
	switch {
	case r.group == nil || r.Closed():
		return nil
	case r.group.Holdings() != nil:
		return r.group.Holdings()
	case r.HasStore():
		return r.stream.Asset().Messages
	}
	return nil
}

func (r repairPort) Others() (servers []peers.ServerID) {
	for _, id := range r.wanted.Replicas() {
		if id.Server() != r.self.Replica.Server() {
			servers = append(servers, id.Server())
		}
	}
	return servers
}

// Repaired counts a repair and publishes its advisory. A count of 0 means that the whole replica is copied again.
func (r repairPort) Repaired(messages int) {
	r.cluster.repairs.Add(1)
	out := r.shard.Output().Queue(nil)
	for _, advisory := range leader.RepairAdvisories(r.shard.Env(), r.stream.Handle(), messages) {
		out.Add(0, advisory)
	}
}

// Repairer returns the handler for peers.PartRepair.
func (c *Cluster) Repairer() peers.Handler { return repairer{c} }

type repairer struct{ *Cluster }

func (repairer) Connected(peers.Peer)            {}
func (repairer) Room(peers.ServerID, peers.Lane) {}
func (repairer) Closed(peers.ServerID)           {}

func (c repairer) Receive(from peers.ServerID, _ peers.Lane, frame []byte) error {
	message, err := repair.Decode(frame)
	if message == nil {
		return err
	}
	size := int64(len(frame) + host.ItemBytes)
	if !c.backlog().Reserve(size) {
		return nil
	}
	c.shards[0].toController(func() { c.route(from, message, size) })
	return nil
}

// backlog bounds the bytes of the frames that wait for their streams. Further ones are dropped, and asked for again.
func (c repairer) backlog() *memory.Pool { return c.shards[0].Config().Budget.Pool(memory.Repairs) }

// route passes a frame to its stream. It runs on the controller.
func (c repairer) route(from peers.ServerID, f *repair.Frame, size int64) {
	h := c.replicas[f.Stream]
	if h == nil || h.replica == nil {
		c.backlog().Add(-size)
		return
	}
	r := repairPort{h.replica}
	r.stream.Do(func() {
		c.backlog().Add(-size)
		r.receive(from, f)
	})
}

// receive runs as a task.
func (r repairPort) receive(from peers.ServerID, f *repair.Frame) {
	switch {
	case r.wanted.Group != f.Group || !slices.Contains(r.Others(), from):
	case f.Kind == repair.Question:
		repair.Supply(r.stream, r, from, f.Seqs)
	case f.Kind == repair.Answer:
		r.repairer.Take(from, f)
	case f.Kind == repair.SalvageQuestion:
		salvage.Donate(r, from, f)
	case (f.Kind == repair.SalvageAnswer || f.Kind == repair.SalvageChunk) && r.state == salvaging:
		r.salvage.Take(from, f)
	}
}
