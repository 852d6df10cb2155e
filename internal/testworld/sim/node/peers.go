package node

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/internal/testworld/sim/virtual"
	"peregrine/raft"
)

// pipes returns the number of connections in the link. The further connections for entries follow the lanes.
func (p pair) pipes() int {
	switch {
	case p.kind == routeLink:
		return 1
	case !p.from.near(p.to): // the relay
		return int(peers.Lanes)
	}
	return int(peers.Lanes) - 1 + min(p.from.settings.EntryLanes, p.to.settings.EntryLanes)
}

// drawLanes completes the settings of a node. Half of the runs have several connections for entries, and a third of the
// nodes have inboxes that a few entries fill.
func (n *Node) drawLanes() {
	s := &n.settings
	r := n.s.Random(n.name + " lanes")
	lanes, inbox := virtual.Pick(r, 2, 3), virtual.Pick(r, 4<<10, 0, 0)
	if n.s.Random("lanes").Percent(50) {
		lanes = 1
	}
	s.EntryLanes = cmp.Or(s.EntryLanes, lanes)
	s.RaftInbox = cmp.Or(s.RaftInbox, inbox)
}

// lanes are the connections of a process to its peers. It implements peers.Network.
type lanes struct {
	process  *process
	self     peers.Peer
	handler  peers.Handler // nil before Attach
	standing peers.Standing
	ends     []*end // open ones
}

var (
	_ peers.Network  = (*lanes)(nil)
	_ peers.Spreader = (*lanes)(nil)
)

// Cluster implements peers.Provider.
func (p *process) Cluster() *peers.Cluster { return p.cluster }

// AdjustRaft applies the sizes of the settings.
func (p *process) AdjustRaft(o *raft.Options) {
	o.WindowBytes = p.node.settings.Window
	o.GroupBytes = p.node.settings.Uncommitted
}

// newCluster returns nil for a single server.
func (p *process) newCluster() *peers.Cluster {
	servers := p.node.settings.Servers
	if servers == 1 {
		return nil
	}
	configured := 0
	gateways := []peers.Gateway(nil)
	for _, other := range p.node.links.nodes {
		if p.node.near(other) {
			configured++
		} else if g := (peers.Gateway{Name: other.settings.cluster()}); !other.settings.Leaf && !slices.Contains(gateways, g) {
			gateways = append(gateways, g)
		}
	}
	return &peers.Cluster{
		Network:      p.lanes,
		Suspect:      p.account.routes.suspect,
		Restart:      p.restart,
		BalanceDelay: p.node.settings.BalanceDelay,
		Tags:         func() []string { return p.node.settings.Tags },
		Gateways:     func() []peers.Gateway { return gateways },
		Leaf:         func() bool { return p.node.settings.Leaf },
		CountServers: func() peers.ServerCount {
			c := peers.ServerCount{Configured: max(servers, configured), Routed: 1}
			if p.node.s.Now() < p.node.listsMajorityUntil {
				c.Configured = c.Configured/2 + 1
			}
			for _, e := range p.account.routes.ends {
				if p.node.near(e.other.process.node) {
					c.Routed++
				}
			}
			return c
		},
	}
}

// ListMajority makes the node expect only a majority of the servers for a while, as if its routes omitted the others.
func (n *Node) ListMajority(d time.Duration) { n.listsMajorityUntil = n.s.Now() + int64(d) }

// near reports whether two nodes are in the same cluster.
func (n *Node) near(other *Node) bool { return n.settings.cluster() == other.settings.cluster() }

// Attach implements peers.Network.
func (l *lanes) Attach(self peers.Peer, h peers.Handler) {
	l.self = self
	l.handler = h
	l.process.node.links.redial()
}

// SetCluster implements peers.Network.
func (l *lanes) SetCluster(id peers.ClusterID) {
	l.self.Cluster = id
	for _, e := range l.ends {
		other := e.other.process.lanes
		switch {
		case l.accepts(other):
			e.send(int(peers.LaneControl), packet{})
		case e.network.mayBeSplit():
			e.network.sever(e.link, closeNotice)
		default:
			l.process.node.s.Fail(virtual.Diverged, "%s and %s have founded two clusters", l.self.Name, other.self.Name)
		}
	}
}

// Disconnect implements peers.Network. Simulated links damage no frame.
func (l *lanes) Disconnect(peer peers.ServerID, reason error) {
	if e := l.endTo(peer); e != nil {
		if other := e.other.process; other.FeatureLevel() >= peers.LevelOldest {
			l.process.unexpected("the lanes to %s are closed: %v", other.node.name, reason)
		}
		e.network.sever(e.link, closeNotice)
	}
}

// Send implements peers.Sender.
func (l *lanes) Send(to peers.ServerID, lane peers.Lane, frame []byte) bool {
	return l.send(l.endTo(to), int(lane), frame)
}

// SendEntries implements peers.Spreader.
func (l *lanes) SendEntries(to peers.ServerID, source int, frame []byte) bool {
	e := l.endTo(to)
	pipe := int(peers.LaneEntries)
	if e != nil {
		if i := source % (len(e.pipes) - int(peers.Lanes) + 1); i > 0 {
			l.process.node.s.Count("frame on a further connection for entries")
			pipe = int(peers.Lanes) - 1 + i
		}
	}
	return l.send(e, pipe, frame)
}

func laneOf(pipe int) peers.Lane {
	if pipe >= int(peers.Lanes) {
		return peers.LaneEntries
	}
	return peers.Lane(pipe)
}

// send queues a frame for one connection of e, which may be nil.
func (l *lanes) send(e *end, pipe int, frame []byte) bool {
	n := l.process.node
	if len(frame) < 2 || len(frame) > peers.FrameBytesMax {
		n.s.Fail(virtual.Altered, "%s sends a frame of %d bytes", n.name, len(frame))
	}
	if e == nil || l.process.dead {
		return false
	}
	if q := &e.pipes[pipe]; q.bytes > 0 && q.bytes+len(frame) > n.settings.LaneBytes {
		n.s.Count("full lane")
		q.full = true
		return false
	}
	n.handle(len(frame))
	n.s.Record(n.name+" frame", e.other.process.node.name, frame)
	e.send(pipe, packet{frame: bytes.Clone(frame)})
	return true
}

func (l *lanes) endTo(peer peers.ServerID) *end {
	for _, e := range l.ends {
		if e.other.process.lanes.self.Server == peer {
			return e
		}
	}
	return nil
}

func (l *lanes) accepts(e endpoint) bool {
	other := e.(*lanes)
	own, theirs := l.self.Cluster, other.self.Cluster
	return l.handler != nil && other.handler != nil && (own == 0 || theirs == 0 || own == theirs)
}

func (l *lanes) opened(e *end) {
	l.ends = append(l.ends, e)
	e.told = e.other.process.lanes.self.Cluster
	if e.other.open && e.other.told != l.self.Cluster {
		e.send(int(peers.LaneControl), packet{})
	}
	l.handler.Connected(e.other.process.lanes.self)
}

func (l *lanes) received(e *end, pipe int, p *packet) bool {
	peer := e.other.process.lanes.self
	if p.frame == nil { // the peer has got a cluster
		l.handler.Connected(peer)
		return true
	}
	switch err := l.handler.Receive(peer.Server, laneOf(pipe), p.frame); {
	case errors.Is(err, peers.ErrFull):
		return false
	case err != nil:
		l.Disconnect(peer.Server, err)
	}
	l.process.node.handle(len(p.frame))
	clear(p.frame) // so that the receiver cannot keep it unnoticed
	return true
}

func (l *lanes) drained(e *end, pipe int) {
	l.handler.Room(e.other.process.lanes.self.Server, laneOf(pipe))
}

func (l *lanes) closed(e *end) {
	l.ends = slices.DeleteFunc(l.ends, func(o *end) bool { return o == e })
	l.handler.Closed(e.other.process.lanes.self.Server)
}
