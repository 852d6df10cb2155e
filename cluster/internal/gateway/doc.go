// Package gateway connects clusters. A server dials one link to each other cluster and sends its messages there. It sends
// its interest over the links that the servers of other clusters have dialled.
//
// # Files
//
//	mesh.go, neighbours.go   decides which clusters to dial, and keeps their addresses
//	logins.go                which discovered clusters keep their access after a change of the login
//	gateways.go              listens, dials and applies the effects of the mesh
//	dialect.go               handshake, interest and messages on one link
//	inquiry.go               the second connection for a link that does not answer
//	streams.go               which JetStream may be behind a link
//	supercluster.go          link.Supercluster, for the other kinds of links
//
// # Ownership
//
// The lock of the link.Set guards the Mesh. A dialect belongs to the loop of its link. Each attempt to connect has a goroutine.
package gateway
