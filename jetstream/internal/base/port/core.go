package port

import (
	"time"

	"peregrine/internal/base/backpressure"
	"peregrine/internal/base/memory"
	"peregrine/internal/base/receipt"
	"peregrine/internal/base/tracking"
	"peregrine/internal/seams/delays"
	"peregrine/internal/seams/peers"
)

// Core is the part of the messaging core that JetStream uses. Its methods never
// wait, and any goroutine may call them.
type Core interface {
	// Loops returns the number of event loops.
	Loops() int
	// Batch returns an empty batch of messages.
	Batch() Batch
	// Room lets publishers continue that Take has asked to wait.
	Room()
	// LinkLoops returns the number of loops that serve the links to other servers, or 0.
	LinkLoops() int
	// ShardCPUs returns the CPUs to which the shards are pinned, or nil. Pinned shards poll for BusyPoll before they sleep.
	ShardCPUs() []int
	BusyPoll() time.Duration
	// Memory returns the budget that the core shares with JetStream, or nil.
	Memory() *memory.Budget
	// Delays returns the recorder of slow events, or nil.
	Delays() *delays.Recorder
	// AccountUnknown reports whether this server lacks an account, and has no first lookup of it under way.
	AccountUnknown(name string) bool
}

// CoreDefaults has the methods of a Core without links, pinned shards, a budget, a recorder or lookups of accounts.
type CoreDefaults struct{}

func (CoreDefaults) LinkLoops() int             { return 0 }
func (CoreDefaults) ShardCPUs() []int           { return nil }
func (CoreDefaults) BusyPoll() time.Duration    { return 0 }
func (CoreDefaults) Memory() *memory.Budget     { return nil }
func (CoreDefaults) Delays() *delays.Recorder   { return nil }
func (CoreDefaults) AccountUnknown(string) bool { return false }

// TrackingCore is a Core whose loops report to Outgoing.Tracker.
type TrackingCore interface {
	// TracksDeliveries only marks the type.
	TracksDeliveries()
}

// Batch holds messages that one loop delivers together. One goroutine fills and sends it.
type Batch interface {
	// Add copies a message into the batch.
	Add(m Outgoing)
	// Answer is a cheaper Add for a message that has only a subject and a payload.
	Answer(in Namespace, to, payload []byte)
	// Send has one loop deliver the messages, in their order. done is called when the
	// loop has delivered them. The batch must not be used again.
	Send(loop int, done func())
}

// Spreader is a Core whose loops can take work from a shard. Its batches are LaterBatches.
type Spreader interface {
	// SendAll is Batch.Send for the n batches that part returns. For many loops it costs the caller less.
	SendAll(n int, part func(i int) (b Batch, loop int, done func()))
}

// LaterBatch is a Batch to which its loop can add messages.
type LaterBatch interface {
	// AddLater has the loop call fill, and deliver the messages that fill passes to add in this place of the batch. cost is
	// their number, or more if they are large.
	AddLater(cost int, fill func(add func(*Outgoing)))
}

// Outgoing is a message that JetStream publishes.
type Outgoing struct {
	Namespace Namespace
	To        []byte // subscribers to this subject receive the message
	Subject   []byte // the subject in the message; nil: To
	Reply     []byte
	Header    []byte // a complete header block; nil: none
	Payload   []byte
	Asks      bool // the message may be a request to JetStream of another account
	Retried   bool // the server resends the message after a refusal
	Paced     bool // the sender waits for a slow reader, see Backlogged; a Tracker implies it
	// Sender waits if a receiver of the message is full. It may be nil.
	Sender *backpressure.Sender
	// Tracker, if set, learns whether a subscriber has taken the message.
	Tracker *tracking.Tracker
}

// Namespace is an account of the messaging core. Any goroutine may call its
// methods.
type Namespace interface {
	// Name returns the name of the account.
	Name() string
	// Listening reports whether a message to subject would reach a subscriber.
	Listening(subject string) bool
	// Imports reports whether the account imports a service under subject.
	Imports(subject string) bool
	// Join passes messages to r whose subjects match pattern. leave ends that. Other servers
	// hear of the interest before they get any batch that is sent later.
	Join(pattern string, r Receiver) (leave func(), err error)
	// Watch calls changed when the first subscription to exactly subject begins, and when
	// the last one ends. It counts members of the queue group, or plain subscriptions if
	// group is empty. The first call reports the present state and happens before Watch
	// returns; later calls happen on any goroutine. stop ends the watch.
	Watch(subject, group string, changed func(listening bool)) (stop func())
}

// Backlogged reports whether the readers of subject are so far behind that a consumer or a batched get has to wait. Any goroutine.
func Backlogged(in Namespace, subject string) bool {
	readers, ok := in.(interface{ Backlogged(subject string) bool })
	return ok && readers.Backlogged(subject)
}

// QueueNamespace is the Namespace of a server in a cluster.
type QueueNamespace interface {
	Namespace
	// JoinQueue is Join for a member of a queue group. One member in the cluster gets each message.
	JoinQueue(pattern, queue string, r Receiver) (leave func(), err error)
}

// SenderNamespace is a Namespace in which the server may tell who has sent a message.
type SenderNamespace interface {
	Namespace
	// TellsSender reports whether only the server writes the header Nats-Request-Info on a subject.
	TellsSender(subject []byte) bool
}

// ServiceNamespace is a Namespace that may import services.
type ServiceNamespace interface {
	Namespace
	// Served is like Listening, but an import counts only if its service has a subscriber.
	Served(subject string) bool
}

// LeafNamespace is the Namespace of a server that may have leaf links.
type LeafNamespace interface {
	Namespace
	// UsesRemoteAPI reports whether a JetStream behind a leaf link answers for the account while it has none here.
	UsesRemoteAPI() bool
}

// RoutedNamespace is the Namespace of a server with routes.
type RoutedNamespace interface {
	Namespace
	// Flush calls done, on any goroutine, when the routed servers know all subscriptions so far, and the receivers have
	// all messages that were published before they knew them. A server that does not answer delays it until its route ends.
	Flush(done func())
}

// GatewayNamespace is the Namespace of a server that may have links to other clusters.
type GatewayNamespace interface {
	RoutedNamespace
	// FlushAway is Flush for the servers of the neighbouring clusters, too.
	FlushAway(done func())
}

// FencedNamespace is the Namespace of a server that can tell old messages on its routes from new ones.
type FencedNamespace interface {
	RoutedNamespace
	// Fence sends a PING on each route, before all later subscriptions, and returns a number above all earlier ones. It calls
	// answered, on any goroutine, when each of these routes has answered or ended. Silence does not count.
	Fence(answered func()) uint64
	// InterestSyncs returns a number that changes before a route is sent subscriptions that already exist. A later Flush
	// follows these subscriptions.
	InterestSyncs() uint64
}

// Receiver takes messages on the loops of their publishers.
type Receiver interface {
	Take(in *Incoming) Verdict
}

// Incoming is a message for a Receiver. All fields are borrowed, and Take may change them.
type Incoming struct {
	Loop    int
	Subject []byte
	Reply   []byte // empty: none
	Header  []byte // a complete block; empty: none
	Payload []byte
	// Trial asks only whether the message would be taken. It must not be
	// stored.
	Trial bool
	// Imported says that the message has come from another account of this server.
	Imported bool
	// CrossedLeafLink says that the message had the same subject on the other side of a leaf link.
	CrossedLeafLink bool
	// Linked says that the message has come from another server, and Routed that it has come over a route.
	Linked, Routed bool
	// Trace is set if the publisher asked for a trace.
	Trace Tracer
	// Client published the message; nil for the server itself.
	Client Client
	// Fence is the oldest fence that the route of the message has not answered, or 0.
	Fence uint64
	// Sender stands for the connection in a message of the server itself. It may be nil.
	Sender *backpressure.Sender
	// Unpaced says that nothing can slow the publisher down.
	Unpaced bool
	// Retried says that the server itself sends the message again after a refusal, and handles a final failure.
	Retried bool
	// NoStatus says that the publisher does not understand "no responders".
	NoStatus bool
	// After names the numbered publishes that a request must not overtake.
	After peers.Position
	// Receipt is set if the publisher waits for all streams that capture the message, see Share.
	Receipt receipt.Receipt
}

// FromClient reports whether a client of this server has published a message.
func FromClient(in *Incoming) bool { return in.Client != nil && !in.Linked }

// Share takes a stream's share of the message's receipt. It returns nil for a message without a receipt.
func (in *Incoming) Share(account, stream string) receipt.Share {
	if in.Receipt == nil {
		return nil
	}
	return in.Receipt.Take(account, stream)
}

// Verdict is the result of Take.
type Verdict uint8

const (
	// Passed means that no stream or service took the message. The publisher may
	// receive a "no responders" error.
	Passed Verdict = iota
	Taken
	// TakenFull means that the message was taken, but its publisher must not be
	// read until Core.Room.
	TakenFull
)

// Client is the publisher of a message.
type Client interface {
	// Describe returns a description as JSON. The caller does not change it.
	Describe() []byte
}

// A LinkedClient is a Client that knows whether it is another server.
type LinkedClient interface {
	// Link reports whether the message has come from another server, and whether that was over a leaf link.
	Link() (linked, leaf bool)
}

// Link is LinkedClient.Link for the publisher of in. An unknown publisher may be on another server.
func (in *Incoming) Link() (linked, leaf bool) {
	if c, ok := in.Client.(LinkedClient); ok {
		return c.Link()
	}
	return true, false
}

// Tracer records what becomes of a message whose publisher asked for a trace. It is called on
// the publisher's loop.
type Tracer interface {
	// Asks notes that the message is a request to the API.
	Asks()
	// Stores notes that a stream decides about the message. The function returned is called once
	// with the decision, on any goroutine.
	Stores(stream string) func(Traced)
}

// Traced is the decision of a stream about a traced message.
type Traced struct {
	Subject string // of the stored message; empty if the stream refuses the message
	Nobody  bool   // no consumer wants the message, so it is not kept
	Error   string
}
