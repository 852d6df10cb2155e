// Package route connects the servers of one cluster. Each pair of servers has a pool of routes, and some accounts have
// a route of their own.
//
// # Files
//
//	mesh*.go               decides which routes exist: pools, duplicates, gossip, retries, host names
//	routes.go, reload.go   listens, dials and applies the effects of the mesh
//	dialect.go             interest and messages on one route
//	bundle.go              opens further connections for the messages of a route
//	cluster.go             link.Cluster, for the other kinds of links
//	lanes.go               authentication and addresses for the connections of replicated JetStream
//	round_trip.go          waits until other servers know the interest of this one
//	flush.go               the same for a leader transfer, also across gateways
//	members.go             the connected servers, and those that were lost recently
//	questions.go           questions of the monitor to the other servers
//	sim*_test.go           servers with routes, gateways and leaf nodes in virtual time
//
// # Ownership
//
// The lock of the link.Set guards the Mesh. A dialect belongs to the loop of its link. Each lookup and each attempt to
// connect has a goroutine.
package route
