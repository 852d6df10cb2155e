package peers

import "errors"

// ErrMember means that the directory of a member of a cluster was opened by a single server.
var ErrMember = errors.New("this folder belongs to a member of a JetStream cluster, and a single server cannot use it. " +
	"Start the server with its cluster, gateway or leafnodes block, give it another store_dir, " +
	"or copy its streams with `peregrine store export`; nothing was changed")

// ErrLeaving means that a hub is shutting down. The leaf node must repeat its offer later.
var ErrLeaving = errors.New("the server is shutting down")

// ErrMemoryStreams means that a single server cannot join a domain now. A leaf node must repeat its offer later.
var ErrMemoryStreams = errors.New("a standalone server has messages in memory streams, which the extension would delete. " +
	"Move them to file-backed streams, or purge them")

// An Offer is the wish of a leaf node to extend the JetStream of its hub. It is part of the CONNECT of each of its links.
type Offer struct {
	Cluster ClusterID `json:"cluster_id,string"` // of the leaf node; 0: it has none yet
	// System is set on a link that may extend the domain. The leaf node binds its system account to that link.
	System bool `json:"system,omitempty"`
}

// An Extender decides whether a leaf node and its hub share one JetStream. The link of the system account settles that.
type Extender interface {
	// Offer returns the offer of this server to its hubs, or nil. It may wait, so it must not run on a loop.
	Offer() *Offer
	// Answered reports whether a hub has accepted. remote names the link, and stays the same across reconnects. It does not wait.
	Answered(remote string, accepted bool)
	// Accept decides about the offer of a leaf node with the same domain. The error is for the logs of both servers. It may wait.
	Accept(Offer) error
	// Cluster returns the cluster of this server, or 0. It does not wait.
	Cluster() ClusterID
}
