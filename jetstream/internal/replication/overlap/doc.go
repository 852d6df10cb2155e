// Package overlap moves the leadership of a stream to another replica while publishes without a number arrive, and stores none of
// them twice. Equal messages can be lost (decision 21). Such publishes find their leader by subject interest. They come from a hub, from
// a routed server without JetStream, from a member that does not know the stream yet, and from everywhere during a move
// between clusters.
//
// For a moment the leader and its successor both subscribe, so both get each message. The leader goes on working, and
// notes in its entries which messages it has taken. The successor keeps the other ones, and takes them when it leads.
//
//	leader      flush ─▶ note: stand by ─▶ works, notes its messages ─────▶ flush ─▶ raft's transfer ─▶ unsubscribes
//	successor                           └─▶ fence ─▶ subscribes ─▶ flush ─▶ ready ─┘      └─▶ leads ─▶ takes the rest ─▶ flush
//
// # Words
//
//	flush   a wait for a round trip on all routes; between clusters it includes the links to other clusters
//	fence   a numbered PING on each route; a message that arrives before the route's answer precedes the fence
//	ready   the successor gets all further messages; it shows that by a subscription
//
// # Invariants
//
//	I1 A leadership stores no publish that precedes its fence, because an earlier leader may have stored it. The fence is set at the
//	   election, or before the successor subscribes.
//	I2 The leader notes each message from the note "stand by" until the note "cancel" or the end of its leadership.
//	I3 The successor keeps these notes until all routes have answered a fence from after its election.
//	I4 Raft's transfer begins only after the three flushes. A timeout cancels a hand-over, and never skips one of its steps.
//	I5 A successor that has given up declines raft's transfer. From its campaign on it does not give up, and raft elects no other replica
//	   while it is reachable and can win.
//	I6 A routed server that sends to the leader knows its subscriptions before those of the successor. So no held publish precedes
//	   one that the leader has stored. If a route connects or a subject is added while the leader takes publishes, the leader calls
//	   again. That drops the held ones.
//
// # Limits and what full means
//
//	held publishes   they count as the stream's backlog, so publishers wait, and routes briefly; at heldMax the successor gives up,
//	                 or from its campaign on leaves the routes unread
//	notes            at takenMax the successor gives up
//
// attempt.go has the leader's side, standby.go the successor's, and package notes the format.
// The stream's shard owns all state.
package overlap
