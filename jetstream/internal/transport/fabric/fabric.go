package fabric

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/base/memory"
	"peregrine/internal/seams/peers"
	"peregrine/raft"
)

// Options configure a Fabric. The functions must not block.
type Options struct {
	Network  peers.Network
	Identity raft.Identity
	Name     string          // of this server
	Cluster  peers.ClusterID // 0 until SetCluster
	Shards   int
	Memory   *memory.Budget // bounds the inboxes
	// Raft has the sizes and times of all shards. The fabric sets its identity and transport.
	Raft raft.Options
	// Sizes returns the argument for raft.Shard.Resize. Each shard calls it once a second. It may be nil.
	Sizes func() raft.Options

	// Clock is a monotonic clock.
	Clock func() time.Duration
	// After runs f on another goroutine when d has passed, unless stop is called before.
	After func(d time.Duration, f func()) (stop func())
	// Ring makes a shard run a turn soon, even if the log is full.
	Ring func(shard int)
	// Synced returns the end of the synced records in the commit log.
	Synced func() uint64
	// Progress returns a number that changes whenever the disk completes some work. It may be nil.
	Progress func() uint64

	// Known is the stored result of Fabric.Known. It may be nil.
	Known map[peers.ServerID]raft.Known
	// Remember is called when a peer has started again, and every few seconds while its log grows. The caller should store
	// Fabric.Known on another goroutine, and then call Fabric.Remembered.
	Remember func()
	// Outdated is called once if a peer proves that the data directory is older than it was, see raft.Liveness.Err.
	Outdated func(err error)
	// Beat gets the time by which each timer for heartbeats is late. Calls do not overlap. It may be nil.
	Beat func(now, delay time.Duration)
	// Stuck gets the reason when this server gives up its groups for lack of progress, and "" when it returns. It may be nil.
	Stuck func(reason string)
	// Suspect is peers.Cluster.Suspect. It may be nil.
	Suspect func(server string, down func() bool)
}

// A Fabric is the peers.Handler of a server.
type Fabric struct {
	options  Options
	shards   []*Shard
	parts    [peers.Parts]peers.Handler // fixed at Start
	watchers []func(raft.PeerState)     // fixed at Start
	cluster  atomic.Uint64
	placed   placedGroups
	contacts atomic.Pointer[map[peers.ServerID]*contact] // replaced under mu

	mu          sync.Mutex // guards the rest
	liveness    *raft.Liveness
	known       map[peers.ServerID]raft.Known
	remembering remembering
	stopTimer   func()
	dueAt       time.Duration // of that timer; 0 before the first one
	running     bool
	outdated    bool
	stuck       bool
}

// contact is a server that has been connected in this run.
type contact struct {
	peer          atomic.Pointer[peers.Peer]
	connected, up atomic.Bool
	heardAt       atomic.Int64 // on Options.Clock
}

// PeerStatus describes a server that has been connected in this run.
type PeerStatus struct {
	peers.Peer
	Connected bool
	Up        bool          // it takes part in groups
	Silent    time.Duration // since its last heartbeat, or since it has connected
}

// New returns a fabric that is not connected yet. Errors: raft.ErrInvalid.
func New(o Options) (*Fabric, error) {
	f := &Fabric{options: o, known: map[peers.ServerID]raft.Known{}}
	maps.Copy(f.known, o.Known)
	f.cluster.Store(uint64(o.Cluster))
	f.contacts.Store(&map[peers.ServerID]*contact{})
	o.Raft.Identity = o.Identity
	o.Raft.Transport = o.Network
	for i := range o.Shards {
		if spreader, ok := o.Network.(peers.Spreader); ok {
			o.Raft.Transport = shardSender{o.Network, spreader, i}
		}
		o.Raft.Seed = o.Identity.Run + uint64(i)
		shard, err := raft.NewShard(o.Raft)
		if err != nil {
			return nil, err
		}
		f.shards = append(f.shards, newShard(f, i, shard))
	}
	var err error
	beat := cmp.Or(o.Raft.Heartbeat, heartbeat)
	f.liveness, err = raft.NewLiveness(raft.LivenessOptions{Identity: o.Identity, Transport: o.Network, Heartbeat: beat, Silence: 3 * beat,
		Changed: f.changed})
	return f, err
}

// Handle gives the frames of a part to h, together with all events about connections. These frames also come from
// peers without a cluster. Handle must be called before Start.
func (f *Fabric) Handle(part peers.Part, h peers.Handler) { f.parts[part] = h }

// Watch calls changed when a peer goes up or down. changed must not block, and may call only Peer, Peers and Send.
// Watch must be called before Start.
func (f *Fabric) Watch(changed func(raft.PeerState)) { f.watchers = append(f.watchers, changed) }

// Start attaches the fabric to the network.
func (f *Fabric) Start() {
	for _, s := range f.shards {
		s.progressAt.Store(int64(f.options.Clock()))
	}
	f.mu.Lock()
	f.running = true
	f.mu.Unlock()
	f.beat()
	f.options.Network.Attach(f.Self(), f)
}

// Stop ends the heartbeats. The owner of the network closes the connections.
func (f *Fabric) Stop() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.running {
		f.running = false
		f.stopTimer()
	}
}

// Self describes this server.
func (f *Fabric) Self() peers.Peer {
	return peers.Peer{Server: f.options.Identity.Server, Cluster: peers.ClusterID(f.cluster.Load()), Name: f.options.Name}
}

// Identity returns the identity of this run.
func (f *Fabric) Identity() raft.Identity { return f.options.Identity }

// SetCluster reports the cluster that this server has durably joined. Raft runs only with peers of that cluster.
func (f *Fabric) SetCluster(id peers.ClusterID) {
	if f.cluster.CompareAndSwap(0, uint64(id)) {
		f.options.Network.SetCluster(id)
	}
}

// Send implements peers.Sender.
func (f *Fabric) Send(to peers.ServerID, lane peers.Lane, frame []byte) bool {
	return f.options.Network.Send(to, lane, frame)
}

// shardSender gives the entries of each shard to one connection, which keeps the frames of a group in order.
type shardSender struct {
	network  peers.Sender
	spreader peers.Spreader
	shard    int
}

// Send implements peers.Sender.
func (s shardSender) Send(to peers.ServerID, lane peers.Lane, frame []byte) bool {
	if lane == peers.LaneEntries {
		return s.spreader.SendEntries(to, s.shard, frame)
	}
	return s.network.Send(to, lane, frame)
}

// Disconnect closes the lanes to a peer that has sent a bad frame.
func (f *Fabric) Disconnect(peer peers.ServerID, reason error) {
	f.options.Network.Disconnect(peer, reason)
}

// Shard returns the part of the fabric that belongs to a shard.
func (f *Fabric) Shard(index int) *Shard { return f.shards[index] }

// ShardOf returns the index of the shard that runs a group.
func (f *Fabric) ShardOf(group raft.GroupID) int {
	if p := &f.placed; p.some.Load() {
		if shard, ok := p.shards.Load(group); ok {
			return shard.(int)
		}
	}
	return int(uint64(group) % uint64(len(f.shards)))
}

// placedGroups are the groups that do not run on the shard of their id, because their data was on another one first.
type placedGroups struct {
	some   atomic.Bool
	shards sync.Map // from raft.GroupID to int; all loops for links read it for each message
}

// Place makes ShardOf return a shard for a group. Any goroutine may call it.
func (f *Fabric) Place(group raft.GroupID, shard int) {
	if f.ShardOf(group) == shard {
		return
	}
	f.placed.shards.Store(group, shard)
	f.placed.some.Store(true)
}

// Peer describes a server. ok is false if that server has not been connected in this run.
func (f *Fabric) Peer(id peers.ServerID) (status PeerStatus, ok bool) {
	c := f.contact(id)
	if c == nil {
		return status, false
	}
	return PeerStatus{*c.peer.Load(), c.connected.Load(), c.up.Load(), max(f.options.Clock()-time.Duration(c.heardAt.Load()), 0)}, true
}

// Peers describes all servers that have been connected in this run, by id.
func (f *Fabric) Peers() (all []PeerStatus) {
	for id := range *f.contacts.Load() {
		status, _ := f.Peer(id)
		all = append(all, status)
	}
	slices.SortFunc(all, func(a, b PeerStatus) int { return cmp.Compare(a.Server, b.Server) })
	return all
}

// RoundTrip returns the round trip to a peer, or 0 if it is not known.
func (f *Fabric) RoundTrip(id peers.ServerID) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.liveness.RoundTrip(id)
}

// Known returns what this server has to remember about the data directories of its peers.
func (f *Fabric) Known() map[peers.ServerID]raft.Known {
	f.mu.Lock()
	defer f.mu.Unlock()
	return maps.Clone(f.known)
}

func (f *Fabric) contact(id peers.ServerID) *contact { return (*f.contacts.Load())[id] }

// Connected implements peers.Handler.
func (f *Fabric) Connected(p peers.Peer) {
	f.mu.Lock()
	c := f.contact(p.Server)
	if c == nil {
		c = &contact{}
		c.peer.Store(&p)
		contacts := maps.Clone(*f.contacts.Load())
		contacts[p.Server] = c
		f.contacts.Store(&contacts)
	}
	c.peer.Store(&p)
	c.heardAt.Store(int64(f.options.Clock()))
	c.connected.Store(true)
	f.liveness.Add(p.Server, f.known[p.Server])
	f.step()
	f.mu.Unlock()
	f.eachPart(func(h peers.Handler) { h.Connected(p) })
}

// Closed implements peers.Handler.
func (f *Fabric) Closed(peer peers.ServerID) {
	f.mu.Lock()
	if c := f.contact(peer); c != nil {
		c.connected.Store(false)
	}
	f.liveness.Remove(peer)
	f.mu.Unlock()
	f.eachPart(func(h peers.Handler) { h.Closed(peer) })
}

// Room implements peers.Handler.
func (f *Fabric) Room(to peers.ServerID, lane peers.Lane) {
	f.eachPart(func(h peers.Handler) { h.Room(to, lane) })
}

func (f *Fabric) eachPart(call func(peers.Handler)) {
	for _, h := range f.parts {
		if h != nil {
			call(h)
		}
	}
}

// Receive implements peers.Handler.
func (f *Fabric) Receive(from peers.ServerID, lane peers.Lane, frame []byte) error {
	if len(frame) < 2 {
		return fmt.Errorf("frame of %d bytes", len(frame))
	}
	switch part := peers.Part(frame[0]); {
	case part == peers.PartRaft:
		return f.receiveMessages(from, lane, frame) // shards ignore peers that are not up
	case raft.IsHeartbeat(frame):
		return f.receiveHeartbeat(from, frame)
	case part < peers.Parts && f.parts[part] != nil:
		return f.parts[part].Receive(from, lane, frame)
	}
	return fmt.Errorf("frame for the unknown part %d", frame[0])
}
