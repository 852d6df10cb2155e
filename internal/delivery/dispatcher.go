package delivery

import (
	"math/rand/v2"

	"peregrine/account"
	"peregrine/codec"
	"peregrine/loop"
	"peregrine/sublist"
)

// Dispatcher delivers the messages that one loop publishes. It belongs to the loop.
type Dispatcher struct {
	Loop  *loop.Loop
	Index int // index of the loop
	// Frame is the frame that a connection of the loop has parsed last.
	Frame codec.Frame
	// Sender is the connection that has sent Frame, or the last line of a link. See Current.
	Sender *Origin
	// Groups, if not nil, is called for each queue group of a message. It calls deliver to offer the message to the
	// members, or serves the group in another way. Both report whether the message was taken. deliver is nil for an MQTT
	// shared subscription if a NATS group was chosen instead.
	Groups func(m *Message, g *sublist.Group[Subscription], deliver func(*Dispatcher, *Message, *sublist.Group[Subscription]) bool) bool
	// These fields select what is logged; see HubOptions.
	Debug, Trace bool

	hub         *Hub
	noBodies    bool           // traces show only headers
	senders     senderSubjects // nil: none
	counters    *account.Counters
	cache       *sublist.Cache[Subscription]
	sweeper     sweeper
	scratch     Receivers
	recent      Receivers // of fresh
	returnRoom  []byte    // of ForwardAway
	verdicts    verdicts
	msg         Message     // the message being published; it is stored here because receivers get a pointer to it
	hops        []*hop      // the message behind account boundaries, by depth
	depth       int         // number of hops in use
	mapFrame    codec.Frame // a message of a batch, or a publish with its mapped subject, which is in mapRoom
	mapRoom     []byte
	ends        []messageEnd
	fan         int          // plain receivers of the message being delivered
	once        once         // shared copy of the message being delivered
	body        *loop.Shared // the last copied body, which equal ones of this turn share
	own         ownMessage
	linkChecks  linkChecks
	run         Run
	series      series
	parts       partQueue
	filled      Batch    // receives the messages that a batch adds later
	head        []byte   // memory for the head of a message
	stamps      [][]byte // by depth: the header of a message that is stamped, see offerGet
	tally       tally
	linkTallies [account.LinkKinds]linkTally
	fetched     int64 // keeps the compiler from dropping the prefetching reads
	rng         *rand.PCG

	// For a message whose publisher waits for all durable receivers.
	receipt  Receipt
	deferral deferral
	named    codec.Names // the queue groups in the line that Relay delivers; borrowed

	tracking bool // a consumer needs the result of the message being delivered, see tracked.go
	output   pacedMessage
	reports  reports
}

// Receivers contains the subscriptions that match a subject.
type Receivers = sublist.Result[Subscription]

// Current returns the connection whose input the loop is handling, or nil if there is none or it is closing.
func (d *Dispatcher) Current() *Origin {
	if o := d.Sender; o != nil && o.Conn == d.Loop.Current() && !o.Conn.Closing() {
		return o
	}
	return nil
}

// Reload applies the current options of the hub.
func (d *Dispatcher) Reload() {
	o := d.hub.options()
	d.Debug = o.Debug
	d.Trace = o.Trace
	d.noBodies = o.TraceHeaders
	d.senders = *d.hub.senders.Load()
}

// Random returns 64 random bits for queue groups and timers. They are not
// secure.
func (d *Dispatcher) Random() uint64 { return d.rng.Uint64() }

// AtTurnEnd runs f once at the end of this turn of the loop, before any output is
// written. A receiver uses it to pass on everything that it has collected during the
// turn. When a client reads the answer to its PING, its earlier messages have therefore
// been passed on. f must neither wait nor publish. On the loop.
func (d *Dispatcher) AtTurnEnd(f func()) { d.Loop.BeforeFlush(f) }
