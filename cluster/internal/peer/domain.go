package peer

import (
	"sync"

	"peregrine/cluster/internal/relay"
	"peregrine/internal/seams/peers"
)

// Domain connects a server with all servers of its JetStream domain: by lanes within its cluster, and through the relay
// outside of it. It implements peers.Network.
type Domain struct {
	near   *Network
	far    *relay.Network
	joined func(peers.ClusterID)

	mu     sync.Mutex                       // orders the calls of Connected and Closed
	owners map[peers.ServerID]peers.Network // of the connected peers
}

// NewDomain joins the two networks of a server. joined is peers.Site.Joined.
func NewDomain(near *Network, far *relay.Network, joined func(peers.ClusterID)) *Domain {
	return &Domain{near: near, far: far, joined: joined, owners: map[peers.ServerID]peers.Network{}}
}

// Attach implements peers.Network.
func (d *Domain) Attach(self peers.Peer, h peers.Handler) {
	d.near.Attach(self, side{h, d, d.near})
	d.far.Attach(self, side{h, d, d.far})
	if self.Cluster != 0 {
		d.joined(self.Cluster)
	}
}

// Send implements peers.Sender.
func (d *Domain) Send(to peers.ServerID, lane peers.Lane, frame []byte) bool {
	return d.near.Send(to, lane, frame) || d.far.Send(to, lane, frame)
}

var _ peers.Spreader = (*Domain)(nil)

// SendEntries implements peers.Spreader. The relay has one lane for all sources.
func (d *Domain) SendEntries(to peers.ServerID, source int, frame []byte) bool {
	return d.near.SendEntries(to, source, frame) || d.far.Send(to, peers.LaneEntries, frame)
}

// SetCluster implements peers.Network.
func (d *Domain) SetCluster(id peers.ClusterID) {
	d.near.SetCluster(id)
	d.far.SetCluster(id)
	d.joined(id)
}

// Disconnect implements peers.Network.
func (d *Domain) Disconnect(peer peers.ServerID, reason error) {
	d.near.Disconnect(peer, reason)
	d.far.Disconnect(peer, reason)
}

// Close is Network.Close for both networks.
func (d *Domain) Close() {
	d.near.Close()
	d.far.Close()
}

// side is the handler of one network. A server that restarts in another cluster appears in the other network, perhaps before
// the end of its old process is noticed.
type side struct {
	peers.Handler
	domain  *Domain
	network peers.Network
}

// Connected implements peers.Handler.
func (s side) Connected(p peers.Peer) {
	d := s.domain
	d.mu.Lock()
	defer d.mu.Unlock()
	if old := d.owners[p.Server]; old != nil && old != s.network {
		old.Disconnect(p.Server, errReplaced)
		s.Handler.Closed(p.Server)
	}
	d.owners[p.Server] = s.network
	s.Handler.Connected(p)
}

// Closed implements peers.Handler.
func (s side) Closed(peer peers.ServerID) {
	d := s.domain
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.owners[peer] == s.network {
		delete(d.owners, peer)
		s.Handler.Closed(peer)
	}
}
