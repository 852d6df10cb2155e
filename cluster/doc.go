// Package cluster connects servers.
//
// # Words
//
// A link is a connection to another server. Routes connect the servers of a cluster, leaf nodes a
// server with a hub, and gateways clusters. Each kind of link speaks its own dialect. Interest is a subject,
// perhaps with a queue group, to which somebody subscribes; its weight is the number of members of
// the group. A ledger counts the interest of one account on this server. The audience of a ledger are
// the links that are told its changes. A mesh decides which links exist.
//
// # Path of a message
//
//	publisher ─▶ interest of the account ─▶ carrier ─▶ Link ──RMSG──▶ Link ─▶ delivery.Relay ─▶ subscribers
//	subscriber ─▶ Ledger ─▶ Link ──RS+──▶ Link ─▶ interest of the account
//
// # Files
//
//	link.go, links.go, connections.go        what all dialects share
//	dial.go, proxy.go                        lookups of names, and attempts to connect
//	ledger*.go, tell.go                      interest that this server tells
//	heard.go, carrier.go                     interest of the other server, and messages for it
//	route*.go, mesh*.go                      routes
//	leafnodes.go, leaf*.go                   leaf nodes and hubs
//	gateways.go, gateway*.go                 other clusters
//
// # Ownership
//
// A Link belongs to its loop. The stripes of a ledger have a lock each, which is held for a few steps. One
// lock guards a mesh; a call of the mesh neither waits nor does I/O.
//
// # Invariants
//
//	I1  A line that begins interest precedes all messages that the subscriber's loop sends later.
//	I2  When no subscription changes any more, the other servers know exactly the interest that
//	    the ledger has.
//	I3  A message crosses a link once, however many subscribers are behind it.
//	I4  A message that came over a route goes over no other route, unless its queue group has just lost
//	    its last member here. One that came from another cluster goes to no third one.
//	I5  A message of a leaf node never returns to the cluster of that leaf node.
//
// # Limits and what full means
//
//	output of a link   publishers are slowed down; a server that takes no bytes is disconnected
//	interest to tell   a new link hears of more when it has read what it was told
//	control line       codec.LinkControlLine: the link ends
//
// # Sources
//
// The running reference server 2.15.3; the NATS documentation of clusters.
package cluster
