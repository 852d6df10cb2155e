// Package leaf connects leaf nodes with their hubs. A link carries one account. A server can be a hub and a leaf node at once.
//
// # Files
//
//	leafnodes.go, dial.go        listens for leaf nodes, and dials hubs
//	peers.go, limit.go           decides which links may exist and stay, and keeps the addresses of hubs
//	handshake.go, websocket.go   TLS, WebSocket, compression and authentication
//	login.go                     ends the links whose logins a reload has withdrawn
//	sessions.go                  which links get the traffic of MQTT sessions
//	dialect.go, rules.go         interest, messages and permissions on one link
//	extension.go                 one JetStream for a leaf node and its hub; the API of a domain
//	streams.go                   stream imports of the link's account
//
// # Ownership
//
// The lock of the link.Set guards the peers, the remotes and their addresses. A dialect belongs to the loop of its link.
// A remote without a link has a goroutine that dials.
package leaf
