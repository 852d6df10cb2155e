// Package cluster connects servers. It is the public face of the packages below internal/, which do the work.
//
// # Words
//
// A link is a connection to another server. Routes connect the servers of a cluster, leaf nodes connect a
// server with a hub, and gateways connect clusters. Each kind of link speaks its own dialect. Interest is a subject,
// perhaps with a queue group, that has subscribers. A mesh decides which links exist.
//
// # Packages
//
//	route, gateway, leaf   one kind of link each: options, listener, handshake, dialect
//	peer                   the connections of replicated JetStream, beside the routes
//	relay                  the frames of replicated JetStream between clusters, in packets on all kinds of links
//	link                   the core: a connection, interest in both directions, forwarding of messages
//	bundle                 the order of a route that has several connections
//	detector               finds the dead connections to each server of the cluster
//	dial                   lookups of names, attempts to connect, HTTP proxies
//	compress               S2 compression of a link
//	wire                   the INFO and CONNECT lines that several kinds share
//
// The kinds import neither each other nor this package, and the core imports no kind. The core calls a kind through
// link.Dialect. A kind reaches another kind through link.Cluster, link.Supercluster and link.MemberWatcher.
//
// # Adding a kind of link
//
// A new package beside route implements link.Dialect and describes its links with a link.Kind. It keeps its links in a
// link.Set, and opens them with link.Registry.NewLink. A method of Links starts the package. If monitoring counts the
// new links separately, they also need a value of account.LinkKind.
//
// # Sources
//
// The running reference server 2.15.4; the NATS documentation of clusters.
package cluster
