// Package mqtt serves MQTT clients on the event loops.
//
// # Words
//
// A Conn is the protocol of one connection: it parses packets, checks permissions, publishes, and receives messages of QoS 0.
// Everything with an acknowledgement is the work of the account's broker (package broker). A runner runs that broker on
// the account's loop and connects it with the account's subjects. An event is a packet or a notice that a Conn posts to a runner.
//
// # Path of a message
//
//	Conn.Data ─▶ Conn.publish ─┬─▶ delivery.Client.Publish ─▶ NATS clients, links, streams
//	                           │                          └─▶ filter.Receive: QoS 0 for an MQTT client
//	                           └─▶ QoS 1, 2 or RETAIN: event ─▶ runner.step ─▶ broker
//
//	NATS client, link, import ─▶ picker.Receive: Nmqtt-Pub is 1 or 2 ─▶ event ─▶ runner.step ─▶ broker
//
// A message of QoS 1 or 2 is delivered with a receipt (publication.go). Streams and the brokers of importing accounts take
// shares of it, and the answer waits for them (receipts.go).
//
// The topics below $SYS/broker take none of these paths, see status.go.
// The messages that a connection has not handled at a takeover take them without an answer, see takeover.go.
//
// # Ownership
//
// A Conn belongs to the loop of its connection, except for the fields that its comment names. A broker belongs to
// its runner's loop, which queues its packets for connections of any loop. A mutex guards the inbox of a runner.
//
// # Invariants
//
//	I1  A message of QoS 0 without RETAIN allocates no memory.
//	I2  The broker sees the events of a connection in the order of its packets. Only messages, PUBRELs and the end of the
//	    connection may wait behind a message of QoS 2, see receipts.admit.
//	I3  A retained message reaches the broker before any subscription, and a SUBSCRIBE reaches it after its subscriptions
//	    exist. So a new subscriber gets the newest value as a retained message, or as an ordinary one. See also recent.go.
//
// # Limits and what full means
//
//	Service.Share   the unfinished events of an account: their sources wait, see pressure.go
//	KeepSessions    the stored sessions of all accounts: a new stored session is refused, and so is a new filter of one
//	overflowBytes   messages and answers whose sources do not wait: they are dropped, which ends clean sessions
package mqtt
