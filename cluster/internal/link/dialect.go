package link

import (
	"peregrine/account"
	"peregrine/codec"
	"peregrine/internal/delivery"
)

// Dialect has the methods in which the kinds of links differ. Each method gets the link that
// the call is about. The methods of the first group run on the link's loop.
type Dialect interface {
	// Opened begins the handshake.
	Opened(l *Link)
	// Line handles a line that is neither a ping, nor interest, nor a message. Arg is borrowed.
	Line(l *Link, f *codec.LinkFrame)
	// Pong is called when the other server has answered a PING.
	Pong(l *Link)
	// Accepts reports whether the other server may have this interest. It is not called for the
	// end of interest.
	Accepts(l *Link, acc *delivery.Account, f *codec.LinkFrame) bool
	// InterestChanged is called when the interest of the other server has changed; weight 0 is the end. cluster names
	// the leaf nodes that have the subscribers, and is empty otherwise.
	InterestChanged(l *Link, acc *delivery.Account, i Interest, cluster string, weight int32)
	// Secured is called when the TLS handshake has succeeded.
	Secured(l *Link)
	// PeerError handles an -ERR line of the other server.
	PeerError(l *Link, text string)
	// MayTrace is called for a message with headers. If the result is false, the link drops the message.
	MayTrace(l *Link, f *codec.LinkFrame) bool
	// Forwarding returns the settings for the messages of an account. It is called once for each account.
	Forwarding(l *Link, account string) Forwarding
	// Closed is called once. The interest of the other server is forgotten in later turns.
	Closed(l *Link, why Reason)

	// Any goroutine may call the following methods. They must not wait.

	// Carries reports whether the link gets the interest of an account.
	Carries(l *Link, account string) bool
	// Weight returns the number of subscribers in e that the link announces in the line about the leaf nodes
	// of a cluster. The cluster "" selects the line about all other subscribers. 0 is no interest. The caller
	// may hold a lock.
	Weight(l *Link, cluster string, e *Entry) int32
	// Apart reports whether the link gets a line of its own about the leaf nodes of b's cluster.
	Apart(l *Link, b *Behind) bool
	// AppendInterest appends the line with the present weight of an interest.
	AppendInterest(dst []byte, l *Link, account string, i Interest, cluster string, weight int32) []byte
	// Passes reports whether a message may go over the link.
	Passes(l *Link, m *delivery.Message) bool
	// Envelope returns how messages of an account are written.
	Envelope(l *Link, account string) delivery.Envelope
	// CarriesReplies reports whether the other server passes replies on to other clusters.
	CarriesReplies(l *Link) bool
	// ImportsItself reports whether the other server gets a message of the account from over another link. A stream
	// import then does not send the message to sub.
	ImportsItself(l *Link, from *delivery.Account, sub *delivery.Subscription) bool
	// StreamsChanged is called when an account has other stream imports. The caller holds a lock.
	StreamsChanged(l *Link, acc *delivery.Account)
}

// Forwarding has the settings of a link for the messages of one account. The zero value sends each message as it is.
type Forwarding struct {
	ReplyPrefix  []byte            // see delivery.ForwardAway; nil for links within the cluster
	Answers      *delivery.Answers // records the requests that the other server may answer; nil: none are recorded
	DeniedGroups *account.Rules    // denies messages to queue groups of the other server; nil: none
	Restricted   *account.Rules    // withholds copies from the wildcards of a leaf node, see Rules.Overhears; nil: none
	// LeafPrefix returns the beginning of the control line for a message from the leaf nodes of a cluster. If it is nil
	// or returns "", these messages have the usual envelope.
	LeafPrefix func(cluster string) string
}

// Defaults implements the methods of Dialect that most kinds of links do not need. A dialect embeds it.
type Defaults struct{}

// Pong does nothing.
func (Defaults) Pong(*Link) {}

// PeerError logs the error and ends the link.
func (Defaults) PeerError(l *Link, text string) {
	l.Errorf("%s Error %s", l.Traits.Name, text)
	l.Close(ParseError)
}

// MayTrace allows each message.
func (Defaults) MayTrace(*Link, *codec.LinkFrame) bool { return true }

// Apart puts all subscribers into one line.
func (Defaults) Apart(*Link, *Behind) bool { return false }

// CarriesReplies returns false.
func (Defaults) CarriesReplies(*Link) bool { return false }

// ImportsItself returns false.
func (Defaults) ImportsItself(*Link, *delivery.Account, *delivery.Subscription) bool { return false }

// StreamsChanged does nothing.
func (Defaults) StreamsChanged(*Link, *delivery.Account) {}

// Kind names a kind of link for the log.
type Kind struct {
	Type      Type
	Name      string // "Route"
	Long      string // "Router"
	Transport delivery.Transport
	// Near is set if the servers of the cluster get the interest behind such links. Leaf nodes are near.
	Near bool
	// ToHub is set if the other server is the hub of this one.
	ToHub bool
	// Distance is the distance of the other server's subscribers.
	Distance delivery.Distance
	// LoginFirst is set if an invalid line before the end of the handshake counts as a failed login.
	LoginFirst bool
}

// Type is a type of links.
type Type = account.LinkKind

// All types.
const (
	TypeRoute    = account.Routes
	TypeGateway  = account.Gateways
	TypeLeafNode = account.LeafNodes
	types        = account.LinkKinds
)
