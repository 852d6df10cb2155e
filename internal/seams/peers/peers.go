package peers

import (
	"errors"
	"time"
)

// A ServerID names a server together with its data directory. A directory gets a random id from 1 to
// ServerIDMax when it is created, and another one when it has lost state. An id is never used again.
type ServerID uint64

// ServerIDMax leaves room for a generation in the id of a replica.
const ServerIDMax = 1<<40 - 2

// Valid reports whether the id is within its range.
func (id ServerID) Valid() bool { return id >= 1 && id <= ServerIDMax }

// A ClusterID is the random number that the founder of a cluster has drawn. 0: the server is in no cluster yet.
type ClusterID uint64

// A Peer describes a server in the handshake.
type Peer struct {
	Server  ServerID
	Cluster ClusterID
	Name    string // server_name
}

// A Lane is one of the connections to a peer.
type Lane uint8

// The lanes. Their numbers are part of the protocol.
const (
	LaneControl   Lane = iota // heartbeats, votes and other small frames; its receivers never return ErrFull
	LaneEntries               // appends of raft and their answers
	LaneSnapshots             // the state of replicas
	LaneRequests              // forwarded requests, their answers, and other large frames
	Lanes                     // the number of lanes
)

// A Part is the first byte of a frame.
type Part uint8

// The parts. Their numbers are part of the protocol. 0 belongs to the connection itself.
const (
	PartHeartbeat Part = 1 // raft.Liveness
	PartRaft      Part = 2 // raft.Unpack
	PartMeta      Part = 3 // founding, joining, statistics, usage of accounts, lost replicas
	PartForward   Part = 4 // requests of the API and their answers
	PartCatchUp   Part = 5 // snapshots
	PartRepair    Part = 6 // copies of damaged messages
	PartAdmission Part = 7 // streams whose publishers have to wait
	PartPublish   Part = 8 // numbered publishes and their results
	Parts              = 9 // exceeds all parts
)

// RequestQueue is the queue group in which the servers of a cluster take requests to the JetStream API. A server that
// is a member keeps the requests of its own clients, because only that server can describe the client.
const RequestQueue = "_js_api_"

// FrameBytesMax bounds a frame. A frame has at least its part and its version.
const FrameBytesMax = 8 << 20

// ErrFull is the answer of a receiver that has no room for a frame, see Handler.Receive.
var ErrFull = errors.New("peers: the receiver is full")

// A Sender queues frames. Any goroutine may call it.
type Sender interface {
	// Send copies a frame to the queue of a lane, and never blocks. It returns false if the peer is not
	// connected, or if the lane is full. A full lane calls Handler.Room later. An empty lane takes a frame of any
	// allowed size.
	Send(to ServerID, lane Lane, frame []byte) bool
}

// A Network connects a server with its peers. Any goroutine may call its methods, also from within a Handler.
type Network interface {
	Sender
	// Attach starts to make and to accept connections. It is called once.
	Attach(self Peer, h Handler)
	// SetCluster changes the cluster of this server from 0 to an id. Peers of another cluster are closed, and the
	// others get Handler.Connected again. A peer without a cluster can connect to any cluster.
	SetCluster(id ClusterID)
	// Disconnect closes the lanes to a peer because of a bad frame, and logs the reason. They are made again later.
	Disconnect(peer ServerID, reason error)
}

// A Handler gets the events of a Network. Its methods run on event loops, so they must not block. Calls for
// different peers and lanes can run at the same time. For one peer, Connected returns before the first Receive, and the
// last Receive returns before Closed.
type Handler interface {
	// Connected reports that all lanes to a peer are open. It is repeated without Closed when the peer gets a cluster.
	Connected(p Peer)
	// Receive handles a frame, which is borrowed. After ErrFull, the lane is not read, and the same frame is
	// offered again some milliseconds later. Any other error closes the lanes to the peer.
	Receive(from ServerID, lane Lane, frame []byte) error
	// Room reports that a lane which has refused a frame takes frames again.
	Room(to ServerID, lane Lane)
	// Closed reports that the lanes to a peer have ended.
	Closed(peer ServerID)
}

// A Provider supplies the network of a server. If the Core that is passed to jetstream.Open implements it and returns a
// network, JetStream runs in a cluster.
type Provider interface {
	// Cluster returns nil for a single server.
	Cluster() *Cluster
}

// Cluster describes the cluster of a server as far as its configuration knows it.
type Cluster struct {
	Network Network
	// Levels has the feature levels of the members. JetStream writes it.
	Levels Levels
	// Tags returns the server_tags, which a reload can change. Any goroutine may call it.
	Tags func() []string
	// CountServers counts the servers as they are now. Any goroutine may call it, but not from within a Handler.
	CountServers func() ServerCount
	// Gateways returns the other clusters. It is nil without a port for gateways, and is called like CountServers.
	Gateways func() []Gateway
	// Leaf reports whether this server extends the domain of a hub, or waits for a hub's answer. Such a server founds no
	// cluster, and does not vote in the meta group. Leaf may be nil. Any goroutine may call it.
	Leaf func() bool
	// LoadAccount makes the server look for an account that it does not know yet, and enable its JetStream. It does
	// not block. It is nil if the server knows all its accounts.
	LoadAccount func(name string)
	// Announce calls done when the routed servers know the subscriptions that an account has so far. It waits for at most
	// a second, and not at all for a server that has hung for that long.
	Announce func(account string, done func())
	// CheckRoutes reports whether all routes to the named servers exist, and have made a round trip within a second.
	// Any goroutine may call it and Announce, and done runs on any goroutine. Both are nil without a port for routes.
	CheckRoutes func(servers []string, done func(complete bool))
	// Suspect reports a server that has gone down. Each link to a server of that name is silent until it answers: it gets no requests
	// to JetStream, queue groups avoid it, and nobody waits for it. The links are watched for as long as down returns true. Any
	// goroutine may call Suspect and down, and neither blocks. Suspect may be nil.
	Suspect func(server string, down func() bool)
	// Unrouted names the servers to which a route cannot be opened. Any goroutine may call it, and it may be nil.
	Unrouted func() []string
	// Restart closes JetStream and opens it again. It does not block, and may be nil.
	Restart func()
	// SystemAccount is the name of that account. Infos show it as the account of replication.
	SystemAccount string
	// BalanceDelay is the time from the last coming or going of a server until the leaders are spread evenly. 0: never.
	BalanceDelay time.Duration

	// Writes is set by jetstream.Open.
	Writes Writes
	// Drain is set by jetstream.Open. It moves all leaders away from this server, and keeps new ones away. It returns
	// when the leaders have gone, or after patience. If the server is stopping, a group that has no majority without it keeps its leader.
	Drain func(patience time.Duration, stopping bool)
	// Sequencer is set by jetstream.Open.
	Sequencer Sequencer
	// Avoid is set by jetstream.Open. It keeps the leaders of these accounts away from this server, and ends that for all
	// other accounts. It does not block.
	Avoid func(accounts []string)
}

// A ServerCount counts the servers of a cluster, for its founding. Each number is 0 until the port for routes is open.
type ServerCount struct {
	// Configured counts this server and the different routes of the configuration that do not lead to it. It is too
	// high by one until the server has dialled its own address. It is at least the number of servers behind any one name.
	Configured int
	// Routed counts this server and the servers to which it has a route.
	Routed int
	// WithoutJetStream counts the routed servers that run no JetStream.
	WithoutJetStream int
	// Unlisted counts those of them to which no route of the configuration has led. They are no part of Configured.
	Unlisted int
	// Alone is set for a server without a port for routes.
	Alone bool
	// OnlyItself is set if the configuration has routes, and all of them lead to this server. A name counts only a while after the start.
	OnlyItself bool
}

// A Gateway is another cluster, for the founding.
type Gateway struct {
	Name string
	// Without is set if the link to the cluster ends at a server without replicated JetStream.
	Without bool
}

// A Site says where a server is.
type Site struct {
	Cluster, Domain  string
	Routes, Gateways bool // it has a port for them
	// Joined is called when the server knows its cluster. It must not block.
	Joined func(ClusterID)
}
