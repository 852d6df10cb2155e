// Package link is the core that all kinds of links between servers share. A Dialect supplies the differences.
//
// # Words
//
// Interest is a subject, perhaps with a queue group, that has subscribers. Its weight is the number of members of
// the group. An interest table counts the interest of one account on this server. The audience of a table are the links
// that get its updates. Remote interest is the interest of the other server. A forwarder sends the messages of one
// account that match remote interest. The registry has all links of a server.
//
// # Path of a message
//
//	publisher ─▶ subject list of the account ─▶ Forwarder ─▶ Link ──RMSG──▶ Link ─▶ delivery.Relay ─▶ subscribers
//	subscriber ─▶ InterestTable ─▶ Link ──RS+──▶ Link ─▶ subject list of the account
//
// # Files
//
//	dialect.go, peers.go              the interfaces that the kinds of links implement
//	link.go, tls.go, status.go        one connection
//	bundle.go                         further connections for the messages of a route
//	detector.go, channel.go           sockets and channels for package detector
//	checks.go, inquiry.go             its use on gateways and leaf links
//	pulls.go                          pull requests that a link has lost
//	long_line.go                      lines above the limit
//	registry.go, set.go               all links, and the links of one kind
//	interest_*.go, recheck.go         interest that this server sends
//	remote_interest.go, replay.go     interest of the other server
//	forwarder.go, replies.go          messages in both directions
//	lanes.go, relay.go                connections and packets of replicated JetStream
//
// # Ownership
//
// A Link belongs to its loop. Each stripe of an interest table has a lock, which is held for a few steps. The lock of
// a Set also guards the mesh of its kind. A call of a mesh neither waits nor does I/O.
//
// # Invariants
//
//	I1  A line that begins interest precedes all messages that the subscriber's loop sends later.
//	I2  When no subscription changes any more, the other servers know exactly the interest that
//	    the interest table has.
//	I3  A message crosses a link once, however many subscribers are behind the link.
//	I4  A message that came over a route goes over no other route, unless its queue group has just lost
//	    its last member here; then it has delivery.GroupsOnlyMark.
//	    A message that came from another cluster goes to no third cluster.
//	I5  A message of a leaf node never returns to the plain subscribers in the cluster of that leaf node.
//	I6  A link with a bundle keeps the orders of package bundle. Only the messages of different loops may overtake each other.
//	I7  A link with a bundle has ended only when none of its connections delivers a message any more.
//
// # Limits and what full means
//
//	output of a link   publishers are slowed down; a server that takes no bytes is disconnected
//	interest to send   a new link gets more interest when the other server has read the earlier lines
//	size of a message  only leaf links have a limit: the message is skipped, and the link stays
//	control line       codec.LinkControlLine: a leaf link drops the message or interest; any other link ends
package link
