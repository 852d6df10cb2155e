// Package bootstrap gives a data directory its identity, and brings a server into exactly one cluster. Bootstrapper is a
// step function without a clock, a goroutine or I/O.
//
// # Words
//
//	statement   what a server says about its cluster; it is sent to each new peer, and again after each change
//	attempt     a server's effort to bootstrap a cluster, named by the id that the cluster would get
//	promise     a server's durable commitment to take part in one attempt and in no other
//	initiator   the server that has begun an attempt
//
// # Protocol
//
// A server without a cluster joins the cluster of the first peer that has one, unless that peer has no state. It then
// waits, because the cluster may have lost its state on all servers. If no peer has a cluster:
//
//  1. A server is ready when it hears all expected servers. A majority is not enough, because an absent server may have the state.
//  2. The ready server with the lowest id starts an attempt.
//  3. Each server that has no promise and no attempt stores a promise, and then announces it.
//  4. With the promises of a majority, its own included, the server stores the cluster and its initial voters.
//  5. The others join that cluster. Those among the initial voters bootstrap the meta group; the rest join it.
//
// An attempt ends after a timeout or when its server stops. A promise ends when its initiator announces that the attempt is
// over, or returns with another data directory.
//
// The expected servers are those of the configured routes, or all routed servers if there are more of those, excluding servers that run no
// JetStream. At least two are expected, unless the server has no port for routes, or has gateways and routes that lead only to itself.
// The highest number that any server of a cluster expects applies to all of them.
//
// With gateways, a server must hear all clusters, and a majority is a majority of the expected servers in a majority of the clusters.
// A cluster does not count if it has no JetStream. Leaf nodes that extend the domain do not count, make no promise, and join later.
//
// # Invariants
//
//	I1 A server announces only what it has stored.
//	I2 The cluster of a data directory changes only together with its server id, see Identity.Leave.
//	I3 Two attempts that succeed have no server in common.
//
// # Format
//
// The files identity.a and identity.b have the same content. The valid one with the higher serial number counts.
//
//	"PGID" | version u16 = 1 | CRC-32C u32 of the JSON | Identity as JSON      (little-endian)
package bootstrap
