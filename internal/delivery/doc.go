// Package delivery delivers messages from their publishers to their receivers.
//
// # Words
//
// An Origin is a connection that publishes. Messages of the server itself have no
// Origin. A Subscription is an interest in a subject. It belongs to a Client, which
// receives MSG and HMSG lines, or to a Receiver. Receiver is an interface for all other
// kinds of receivers: the server's own handlers, imports of other accounts, streams, and
// links to other servers. A Message is borrowed: it is valid until Receive returns. An
// OwnedMessage has its own memory.
//
// A Dispatcher delivers the messages that one event loop receives. It contains the match
// cache, counters and the current message. The Hub has all dispatchers of a server, and
// publishes the server's own messages.
//
// An Exchange connects an account with others: it holds the account's imports and the
// requests that its services have not answered. A hop is a message that has entered
// another account. A run is a sequence of messages with the same control line, which are
// delivered together. A series is a sequence of messages to any subjects, whose
// receivers are looked up together. A Trace records what happens to one message, if the
// message's headers ask for it.
//
// # Path of a message
//
// Read the files in this order:
//
//	client.go        Client.Publish: match the subject, deliver, answer "no responders"
//	deliver.go       Dispatcher.deliverAll, deliver: queue groups, permissions, the line
//	run.go           the same for a run
//	series.go        Client.PublishSeries: the same for a series; series_groups.go has its queue groups
//	template.go      what a wide fan-out leaves to the loops of its receivers
//	parts.go         the same for very many receivers, in several turns
//	tracked.go       tells consumers which of their messages have found a subscriber
//	reports.go       the same for consumers on other servers
//	backlogged.go    lets consumers, gets and snapshots wait for slow readers
//	receipt.go       messages whose publisher waits for all durable receivers
//	silent.go        what a server gets that hangs or is cut off
//	choice.go        which server of a leaf cluster serves the queue groups behind a mapping or an import
//	own.go           backpressure for messages of the server itself
//	capture.go       the way of a message into a stream of a cluster; marks.go tells other servers
//
//	frame ─▶ Client.Publish ─▶ match cache ─▶ deliver ─▶ loop.Queue of each client
//	                                             └─▶ Receiver.Receive
//
// # Path between accounts
//
//	interest of the importer ─▶ serviceImport ─▶ hop ─▶ interest of the exporter
//	interest of the exporter ─▶ shadow ─▶ hop ─▶ a client's subscription in the importer
//	interest of the exporter ─▶ Bridge ─▶ hop ─▶ a link to a server that has subscribed in the importer
//	PUB _R_.… in the exporter ─▶ replyTable ─▶ hop ─▶ interest of the asker
//
// A request ends when its asker unsubscribes. pulls.go lets the consumer of a pull request notice that on any server.
//
// A message passes through each service at most once, and across at most hopsMax account
// boundaries.
//
// # Traces and latency
//
// internal/tracing reads the headers, keeps the record and makes the report of a trace.
// internal/latency decides about samples and joins their halves. The calls that feed them
// stay here, in trace*.go and latency*.go: docs/decisions/0011-delivery.md has the reason.
//
// # Ownership
//
// A Dispatcher belongs to its loop. A message is delivered on the loop of its publisher,
// which keeps the order of each publisher's messages. Other loops read only immutable
// and atomic fields of a Client, and change only the counters of a Subscription. A
// request between accounts is an entry in a table. The table consists of parts with a
// lock each, and a lock is held only for one look-up.
//
// # Invariants
//
//	I1  A subscription receives at most its auto-unsubscribe maximum, whichever
//	    loops deliver to it.
//	I2  When DropAllSubs returns, none of the subscriptions receives anything more.
//	I3  When AwaitDeliveries is done, the client's output has every message that its ended
//	    subscriptions have taken.
//	I4  A message that is passed on for a queue group reaches no other subscription again (relay.go).
//
// # Limits and what full means
//
//	Hub.Publish    internalPendingMsgs, Hub.internalBytes: ErrFull
//	HandlerQueue   its size: a message is not taken, its publisher learns that there
//	               are no responders
//	open requests  repliesMax for each account: the oldest is given up
//	traces         the bounds of tracing.Queue: a trace is lost, and the log says so
//
// # Sources
//
// Behaviour of nats-server 2.15: delivery, permissions, exports and imports, latency
// measurements, message traces.
package delivery
