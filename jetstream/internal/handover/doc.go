// Package handover moves the leadership of a stream to another replica without losing a message or storing it twice.
//
// For a moment the leader and its successor both subscribe, so both get each message. The leader goes on working, and
// notes in its entries which messages it has taken. The successor keeps the other ones, and takes them when it leads.
//
//	leader      note: stand by ─▶ works, notes its messages ─▶ flush ─▶ raft's transfer ─▶ unsubscribes
//	successor                  └─▶ subscribes ─▶ flush ─▶ ready ─┘      └─▶ leads ─▶ takes the rest ─▶ flush
//
// The successor shows that it is ready by a subscription. A flush waits for a round trip on all routes. If the two
// servers are in different clusters, each of these round trips includes the links to other clusters.
//
// attempt.go has the leader's side, standby.go the successor's, and package notes the format.
// The stream's shard owns all state.
package handover
