// Package metagroup is one server's part in the meta group. It finds the cluster, keeps the view of the committed state,
// and makes the local replicas match that state. On the meta leader it turns decisions into proposals. The rules
// for these decisions are in package meta.
//
// # Words
//
//	member   a connected server of the same cluster
//	status   the settings and the state of a server that it tells all members
//	report   what a replica tells the meta leader: it is deleted, has lost state, or has refused a configuration
//	offer    a stream from before a server joined the cluster, on its way to an assignment; see offer.go and gather.go
//	sync     waiting until the view has all that the meta leader had proposed
//
// # Components
//
// Node has the identity, the peers and the changes of streams. Each of these components owns its state:
//
//	localStreams      the replicas and the data on this server
//	preexistingState  offers
//	syncs, questions  waiting for the meta leader, and for the leader of a stream
//	advisories        the advisories that are due; dedupeWindow recognises a repeated request
//	consumerCounts    the numbers of consumers on all servers
//	featureLevels     the feature levels of the members; clockState compares their clocks
//	reachState        partial partitions
//	stallState        why there is no meta leader; rescueState and splitBrain are the remedies
//
// # Ownership
//
// The controller owns a Node. Methods that say "any goroutine" only queue work for it. A Node has no goroutine, and
// takes time and randomness from its Config. state.go has its states, and the cause of each transition.
//
//	meta leader   Create ─▶ place ─▶ propose ─▶ commit ─▶ ask all replicas ──────────────▶ one answer
//	each replica                                commit ─▶ Host.Open ─▶ leads ─▶ Describe ─┘
//
// scale.go changes the servers of a stream, remove.go takes servers away and reconciles their streams. rescue.go and
// rebootstrap.go deal with groups that have lost their majority or all replicas. stall.go finds out what a server
// without a meta leader waits for, and split_brain.go decides between two clusters. advisories.go sends the advisories
// about changes of streams.
//
// # Invariants
//
//	I1 A server opens, changes and deletes replicas only because of committed state.
//	I2 It opens none before its view is current. After a start, the stored state may be older than the replicas.
//	I3 Only a tombstone, a release or an operator deletes data. Data without an assignment is kept, not served, and reported.
//	I4 Each callback runs exactly once, unless the server stops.
//	I5 The cost of a change does not grow with the number of streams. A new leader or member costs one pass over them.
//	I6 Only an operator lets a file-backed stream begin again without its data. A directory that is missing may be an unmounted volume.
//
// # Messages
//
// A frame is peers.PartMeta | version 1 | a message as JSON, on the control lane. Unknown fields are ignored. A new
// connection begins with a greeting that has the whole state of the sender, and changes follow. If the lane is full, the
// next tick greets again. Reports are repeated for each new meta leader until the committed state shows their result.
//
// # Loss of the state
//
// A server loses the meta state through damage in its block, both its checkpoints, its log records, or the last 10 s of the log.
//
// # Equal names
//
// A second server with a name is ignored if it is in another cluster, or has run beside the first for 15 s since the servers started.
package metagroup
