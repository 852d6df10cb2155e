package fabric

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/raft"
)

const ms = time.Millisecond

// A pair is two servers in virtual time. A frame takes a millisecond.
type pair struct {
	t          *testing.T
	now        time.Duration
	nodes      [2]*node
	inboxBytes int
	sources    *[]string // not nil: the network is a spreader
}

// A node is the network, the disk and the machines of a fabric.
type node struct {
	*pair
	raft.Machine // only the methods below are called
	*Fabric
	id    peers.ServerID
	inbox [peers.Lanes][][]byte
	timer func()
	dueAt time.Duration

	stuck    [2]bool       // by shard: it gets no turn
	slow     time.Duration // shard 1 gets a turn only after this time; 0: always
	stalled  bool          // the disk completes no sync
	mark     raft.Mark
	position uint64
	jobs     uint64 // that the disk has completed
	events   []string
	applied  []string

	confirmed raft.Round
}

// network is the node as a peers.Network.
type network struct{ *node }

func (n network) Attach(peers.Peer, peers.Handler) {}

func (n network) SetCluster(peers.ClusterID) { n.other().Connected(n.Self()) }

func (n network) Disconnect(_ peers.ServerID, reason error) { n.note("disconnect: %v", reason) }

func (n network) Send(_ peers.ServerID, lane peers.Lane, frame []byte) bool {
	to := n.other()
	to.inbox[lane] = append(to.inbox[lane], bytes.Clone(frame))
	return true
}

// read passes the frames of each lane to the fabric, until it refuses one.
func (n *node) read() {
	for lane := range peers.Lanes {
		for len(n.inbox[lane]) > 0 {
			err := n.Receive(n.other().id, lane, n.inbox[lane][0])
			if errors.Is(err, peers.ErrFull) {
				break
			}
			n.inbox[lane] = n.inbox[lane][1:]
			if err != nil {
				n.t.Error(err)
			}
		}
	}
}

func (n *node) other() *node { return n.nodes[2-n.id] }

func (n *node) note(format string, args ...any) {
	n.events = append(n.events, fmt.Sprintf(format, args...))
}

func (n *node) Append(_, _ []byte) raft.Mark { n.mark++; return n.mark }
func (n *node) Apply(e raft.Entry) bool      { n.applied = append(n.applied, string(e.Data)); return true }
func (n *node) Lead(raft.Term)               {}
func (n *node) Follow()                      {}
func (n *node) Changed()                     {}

func (n *node) Release(_ raft.Index, confirmed raft.Round) { n.confirmed = confirmed }

func (p *pair) start(id peers.ServerID, start uint64, cluster peers.ClusterID, parts ...peers.Handler) *node {
	n := &node{pair: p, id: id}
	p.nodes[id-1] = n
	var err error
	var net peers.Network = network{n}
	if p.sources != nil {
		net = spreader{network{n}, p.sources}
	}
	n.Fabric, err = New(Options{Network: net, Identity: raft.Identity{Server: id, Start: start, Run: uint64(p.now) + 1},
		Name: fmt.Sprint("n", id), Cluster: cluster, Shards: 2, Memory: budgetFor(cmp.Or(p.inboxBytes, 32<<20)),
		Clock: func() time.Duration { return p.now }, Ring: func(int) {},
		After: func(d time.Duration, f func()) func() {
			n.timer, n.dueAt = f, p.now+d
			return func() { n.timer = nil }
		},
		Progress: func() uint64 { return n.jobs },
		Synced:   func() uint64 { return n.position }, Remember: func() { n.note("remember") }, Outdated: func(error) { n.note("outdated") }})
	if err != nil {
		p.t.Fatal(err)
	}
	n.Watch(func(s raft.PeerState) {
		if s.Up {
			n.note("up")
		}
	})
	for _, h := range parts {
		n.Handle(peers.PartMeta, h)
	}
	n.Start()
	if n.other() != nil {
		n.Connected(n.other().Self())
		n.other().Connected(n.Self())
	}
	return n
}

func connected(t *testing.T) (p *pair, a, b *node) {
	p = &pair{t: t}
	a, b = p.start(1, 1, 7), p.start(2, 1, 7)
	p.run(10 * ms)
	return p, a, b
}

func (p *pair) run(d time.Duration) {
	for end := p.now + d; p.now < end; p.now += ms {
		for _, n := range p.nodes {
			n.read()
			if n.timer != nil && n.dueAt <= p.now {
				n.timer()
			}
			for i, s := range n.shards {
				if !n.stalled {
					s.Raft.Synced(n.mark)
				}
				if !n.stuck[i] && (i == 0 || n.slow == 0 || p.now%n.slow == 0) {
					s.Receive()
					s.Step()
				}
			}
		}
	}
}

func (p *pair) wantUp(want bool) {
	p.t.Helper()
	for _, n := range p.nodes {
		if s, _ := n.Peer(n.other().id); s.Up != want || !s.Connected || s.Name != n.other().Self().Name {
			p.t.Errorf("at %v server %d sees %+v", p.now, n.id, s)
		}
	}
}

// found creates a group that server 1 leads.
func (p *pair) found(group raft.GroupID) *raft.Replica {
	for _, n := range p.nodes {
		spec := raft.Spec{Group: group, Replica: raft.NewReplicaID(n.id, 0), Machine: n, Log: n}
		if _, err := n.Shard(n.ShardOf(group)).Raft.Found(spec, []raft.ReplicaID{raft.NewReplicaID(1, 0), raft.NewReplicaID(2, 0)}); err != nil {
			p.t.Fatal(err)
		}
	}
	p.run(50 * ms)
	return p.nodes[0].Shard(p.nodes[0].ShardOf(group)).Raft.Replica(group)
}

func TestMessagesReachTheShardOfTheirGroup(t *testing.T) {
	p, _, b := connected(t)
	for _, group := range []raft.GroupID{4, 5} {
		if _, err := p.found(group).Propose(fmt.Append(nil, "entry ", group)); err != nil {
			t.Fatal(err)
		}
		p.run(20 * ms)
	}
	if !slices.Equal(b.applied, []string{"entry 4", "entry 5"}) {
		t.Errorf("applied %q", b.applied)
	}
}

func TestRaftNeedsACommonCluster(t *testing.T) {
	p := &pair{t: t}
	a, b := p.start(1, 1, 0), p.start(2, 1, 0)
	for _, n := range []*node{a, b} {
		p.run(time.Second)
		p.wantUp(false)
		n.SetCluster(7)
	}
	p.run(300 * ms)
	p.wantUp(true)
	a.Closed(2)
	if all := a.Peers(); len(all) != 1 || all[0].Up || all[0].Connected {
		t.Errorf("%+v", all)
	}
}

func TestStuckServerIsDown(t *testing.T) {
	for _, set := range []func(n *node, stuck bool){func(n *node, v bool) { n.stuck[1] = v }, func(n *node, v bool) { n.stalled = v }} {
		p, a, _ := connected(t)
		r := p.found(2)
		set(a, true)
		if _, err := r.Propose([]byte("x")); err != nil {
			t.Fatal(err)
		}
		p.run(4 * time.Second)
		p.wantUp(true)
		p.run(2 * time.Second)
		p.wantUp(false)
		set(a, false)
		p.run(300 * ms)
		p.wantUp(true)
	}
}

// A log waits for long if checkpoints keep its disk busy.
func TestBusyDiskIsNotStuck(t *testing.T) {
	p, a, _ := connected(t)
	r := p.found(2)
	a.stalled = true
	if _, err := r.Propose([]byte("x")); err != nil {
		t.Fatal(err)
	}
	for range 5 {
		a.jobs++
		p.run(3 * time.Second)
		p.wantUp(true)
	}
}

func TestControlOvertakesEntries(t *testing.T) {
	p, a, b := connected(t)
	r := p.found(2)
	stale := slices.Concat([]byte{byte(peers.PartRaft), raft.WireVersion, 99, 0, 0, 0, 0, 0, 0, 0}, []byte{2, 0, 0, 0, 2, 0})
	for range 20 * stepItems {
		if err := b.Receive(1, peers.LaneEntries, stale); err != nil {
			t.Fatal(err)
		}
	}
	round, err := r.Confirm()
	p.run(5 * ms)
	if left := b.shards[0].entries.size(); err != nil || a.confirmed != round || left == 0 {
		t.Errorf("round %d of %d is confirmed, %d bytes of entries wait, error %v", a.confirmed, round, left, err)
	}
}

func TestOutdatedDirectory(t *testing.T) {
	f := func(start, positionBefore uint64, want ...string) {
		t.Helper()
		p, a, b := connected(t)
		b.position = positionBefore
		p.run(2 * heartbeat)
		a.Closed(2) // it remembers the peer all the same
		clear(a.inbox[:])
		b = p.start(2, start, 7)
		p.run(time.Second)
		if !slices.Equal(b.events, want) {
			t.Errorf("events %q, want %q", b.events, want)
		}
	}
	f(2, 0, "remember", "up")
	f(1, 0, "remember", "outdated")
	f(2, 100, "remember", "outdated")
}

// part records the calls of a peers.Handler.
type part struct{ calls []string }

func (h *part) Connected(p peers.Peer)          { h.calls = append(h.calls, "connected "+p.Name) }
func (h *part) Room(peers.ServerID, peers.Lane) { h.calls = append(h.calls, "room") }
func (h *part) Closed(peers.ServerID)           { h.calls = append(h.calls, "closed") }

func (h *part) Receive(_ peers.ServerID, _ peers.Lane, frame []byte) error {
	h.calls = append(h.calls, string(frame[2:]))
	return peers.ErrFull
}

func TestOtherParts(t *testing.T) {
	p, h := &pair{t: t}, &part{}
	a := p.start(1, 1, 0, h)
	p.start(2, 1, 0)
	if err := a.Receive(2, peers.LaneRequests, []byte{byte(peers.PartMeta), 1, 'x'}); !errors.Is(err, peers.ErrFull) {
		t.Error(err)
	}
	for _, frame := range [][]byte{nil, {byte(peers.PartMeta)}, {byte(peers.PartForward), 1}, {200, 1}, {byte(peers.PartRaft), 1}} {
		if a.Receive(2, peers.LaneControl, frame) == nil {
			t.Errorf("frame %v is accepted", frame)
		}
	}
	a.Room(2, peers.LaneRequests)
	a.Closed(2)
	a.Stop()
	if !slices.Equal(h.calls, []string{"connected n2", "x", "room", "closed"}) || a.timer != nil {
		t.Errorf("calls %q", h.calls)
	}
}
