// Package broker keeps the MQTT sessions of one account: their filters, their messages of QoS 1 and 2,
// retained messages and wills. Messages of QoS 0 do not pass through it.
//
// A Broker is a step function. It has no clock, goroutine or socket. It reaches JetStream only with messages to the
// public API, so the streams may be on another server.
//
// # Words
//
//	stored session  has a record in JetStream: it is kept after its connection ends, or its queue has outgrown the memory
//	owner           of a session: the server that the client has connected to last; of a will: the last writer of its record
//	entry           a message in the queue of one session
//	window          the deliveries in flight, which the client has not finished
//	job             a packet or a message whose work may wait for the disk
//	target          the set of filters with one subject and queue group
//	push            an entry that the stream republishes
//	link            a connection to another server; a Conn is that of a client
//	claim           the message with which a Conn takes over the stored progress of its session
//	lease           the right to publish under a client id; a later lease has a higher fencing token
//
// # Components
//
// Broker has the sessions, their records and their jobs. Each of its components owns a piece of state, and has a field
// for each other component that it calls.
//
//	requests, streams, writer             JetStream's API; the three streams; ordered writes
//	scaler                                the replicas of the streams
//	directory, liveness, leases, flushes  other brokers: their records, their heartbeats, fencing, round trips
//	filterIndex, fanOut, sender           from a message to its sessions, and from a queue to the client
//	memoryBudget, queueLimits             the bounds of the queues
//	transfers                             the messages of members that have left their shared subscriptions
//	access, calls                         who may have a client id; requests to other brokers
//	retention, scanner                    storing retained messages, and sending them to new subscriptions
//	wills                                 storing and publishing wills
//	scheduler                             the sessions with work that is due
//
// # Path of a message
//
//	Publish ─▶ targets ─▶ session in memory ──────────────────────────▶ window ─▶ Peer.SendMessage
//	                  └─▶ stored session ─▶ stream ─┬─▶ push ─────────▶ window
//	                                                ├─▶ direct get ───▶ window     if the session is behind
//	                                                └─▶ PubAck ─▶ PUBACK or PUBREC
//
// Only servers with links use pushes. Any other server passes an entry to the window when its PubAck has come, and caches
// it if the window is full, see recent.go.
//
// # Servers with links
//
// Several brokers may share the streams, and an election or a broken link may lose any message between them.
//
//	directory.go  each broker knows all stored sessions, and reads the missing records before a CONNECT or a PUBLISH
//	repeat.go     a request is sent again until its deadline
//	writer.go     entries and progress are stored in order, in one atomic batch at a time
//	shared.go     the publisher's broker chooses the member of a group of stored sessions
//	erase.go      the end of a session
//	will.go       the last writer of a will's record publishes it
//	liveness.go   when a broker takes the will of another one
//	lease.go      the connections of a client id have leases with fencing tokens
//	fence.go      a retained message with a lower token follows none with a higher token
//	lag.go        a broker that falls behind slows the publishers of the others
//	missed.go     a clean session that may have missed a message ends
//	scan.go       a new subscription gets each retained message live or from the stream
//	queue.go      the size of a queue, and its limit
//
// The metadata of the streams asks for strong reads. In a cluster of Peregrine, only the confirmed leader then answers their
// direct gets, so no read is outdated.
//
// # Ownership
//
// One goroutine calls all methods but Late. A step is Begin, any number of other calls, and End.
//
// # Invariants
//
//	I1  A PUBACK or PUBREC leaves after the entries of all stored sessions are on disk.
//	I2  The answers to the packets of a connection leave in the order of those packets.
//	I3  The entries of a QoS 2 message and its packet id are stored in one atomic batch. If they are too many, or in another
//	    account, they precede the packet id and have message ids, see keys.go.
//	I4  The packet id of a stored entry follows from its sequence, so it is the same after a crash.
//	I5  A PUBREL leaves after the PUBREC is on disk, and its id is used again after the PUBCOMP is on disk.
//	I6  A session's window takes stored entries in the order of the stream, without a gap.
//	I7  The entries of one publisher are stored in order, and a repeated request stores none twice.
//	I8  The stream takes the progress of a session only from the connection with the last claim.
//	I9  A record replaces only the record that its writer knows, and the end of a session removes no message of the next one.
//	I10 A connection gets its CONNACK after the will of an earlier one, unless that will is dropped.
//	I11 A broker that has lost a client id publishes no will for it, repeats none of its writes, and answers no more of its packets
//	    after a pause.
//	I12 A subscription gets each retained message live or from the stream, and no stored value after a newer message.
//	I13 A message with RETAIN, or on the topic of the will, does not replace or follow the value of a later connection of its
//	    client, or its will.
//	I14 If a session ends or leaves a shared subscription, another member gets its unacknowledged entries of QoS 1, and its unsent ones.
//	I15 A user who may not read the filters of a session neither ends nor takes it, unless it is that user's own.
//
// # Format
//
// This is layout 1. The metadata of both streams names the layout and the id, which is random, so the streams of
// two JetStream domains never store each other's messages. <key> is 22 digits of the SHA-256 of the client id.
//
//	$MQTT_sess    $MQTT.<id>.sess.<key>        records of a session: JSON, see record.go; wills and leases have other keys
//	              $MQTT.<id>.news.<key>        republished records; every server follows them
//	              $MQTT.<id>.connect           not stored: heartbeats, and clients that have connected
//	              $MQTT.<id>.connect.<boot>    not stored: requests to one broker, see call.go
//	$MQTT_msgs    $MQTT.<id>.msgs.<key>.q      entries, see entry.go
//	              $MQTT.<id>.msgs.<key>.in     ids of QoS 2 messages without a PUBREL, see idset.go and keys.go
//	              $MQTT.<id>.msgs.<key>.out    the window, see progress.go
//	              $MQTT.<id>.msgs.<key>.own    the last claim; only its sequence counts
//	              $MQTT.<id>.msgs.<key>.live   topics whose stored values are outdated, see live.go
//	              $MQTT.<id>.msgs.<key>.pub    QoS 2 messages that nats-server had not published yet, see unpublished.go
//	              $MQTT.<id>.msgs.<key>.off-<key of a filter>    entries of a suspended filter, see suspend.go
//	              $MQTT.<id>.msgs.fence.<lease>    the fence of a lease, see fence.go
//	              $MQTT.<id>.kept.<subject>    not stored: markers of shared subscriptions
//	              $MQTT.<id>.push.<key>        republished entries; the server with the connection listens
//	$MQTT_rmsgs   $MQTT.rmsgs.<subject>        retained messages, in the layout of nats-server
//	              $MQTT.rmsgs.$MQTT.fence.<lease>  the same fence for this stream
//
// The streams republish only after a server with links has opened them.
//
// If nats-server has made $MQTT_sess or $MQTT_msgs, they stay untouched, and the names are $MQTT_peregrine_sess
// and $MQTT_peregrine_msgs.
//
// # Failure
//
// A write that fails or times out is never acknowledged to a client. The state in memory of an owned session is the truth,
// and its writes are repeated until they succeed. The exception is a failed write of received ids on a server with links, which
// the stream may have all the same: the connection ends, and the next one reads the progress from the stream. After a crash or
// a move, a client may get messages of QoS 1 again that it has acknowledged during the last settleDelay.
//
// # Limits of the guarantees
//
//   - Absent persistent members of a shared subscription may get messages beside NATS clients, and those of NATS clients beside
//     clean sessions on other servers. A NATS queue group gets its own copy if several shared filters of its name match.
//   - Linked servers add Nmqtt-Kept and Nmqtt-Sum to QoS 1 and 2, Nmqtt-Relayed if another account imports the message, and Nmqtt-Rank
//     to fenced messages.
//   - A queue also drops messages when it has grown by an eighth of its limit.
//   - A server watches the wills of others from its start only if it had the account's JetStream, and a cluster, gateway or leaf node.
//     A user that is unknown to a server with links keeps its rights for a will after a crash or from another server.
//   - If a client has moved and had no will, a fence may refuse to store the retained messages that its old connection had not read.
//   - A SUBSCRIBE does not wait for the retained messages of other clusters. If a session's server is down while its client was
//     connected, expiry begins when that server returns.
//   - A session may get an imported message twice if over 900 accounts with sessions import it, if it has QoS 1 and max_payload has
//     no room for Nmqtt-Relayed, or if its owner runs 0.2.0 or is outside of the cluster while the publisher's server starts.
//   - A single leaf node without JetStream opens an importer's streams at the first message. Until then, the owners store such messages.
//   - Imported messages are not fenced. The will of a crashed server misses shared subscriptions of its account without a running owner.
//
// # Limits that clients rarely meet
//
//   - subject plus reply subject: 60,000 bytes; closed, 0x90
//   - unwritten messages: at most 2 MiB per client, 32 per account; publishers are not read
//   - topics that arrive without RETAIN while retained messages wait: 500,000; after a restart or move, 16,000; their older retained
//     message may follow
//   - publishes awaiting PUBREL: 1,024 in version 5; closed, 0x93
package broker
