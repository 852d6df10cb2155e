package delivery

import (
	"cmp"

	"peregrine/codec"
	"peregrine/internal/delivery/internal/tracing"
	"peregrine/loop"
	"peregrine/sublist"
)

// A trace continues on other servers: each of them publishes a report of its own.

// Neighbour describes the server at the other end of a link, for traces.
type Neighbour struct {
	Kind   int // the number of the kind of link in traces
	Name   string
	Traces bool // it continues traces
	// ID is the id of the link's first connection. It may be 0 if the link has no others.
	ID uint64
	// StreamTags is set for a route whose ends both know the tags of streams, see capture.go. Replicates means that the server runs JetStream.
	StreamTags, Replicates bool
	// KnowsMarksAndReports means that the server understands GroupsOnlyMark, and reports whether deliveries have found a subscriber.
	KnowsMarksAndReports bool
	// ChoiceGroup is set only for a hub, see choice.go. Owned by the loop of the link.
	ChoiceGroup string
}

// Kinds of links in traces.
const (
	KindRoute    = tracing.KindRoute
	KindGateway  = tracing.KindGateway
	KindLeafNode = tracing.KindLeafNode
)

// TraceDest returns the subject that a message of another server wants its trace on, or "".
func TraceDest(f *codec.Frame) string {
	if f.HeaderLen <= 0 || !tracing.Asks(f.Header(), false) {
		return ""
	}
	lines, external := TraceHeaders(f.Header())
	if lines == nil || external {
		return ""
	}
	return lines[tracing.DestHeader][0]
}

// traceRelayed begins the trace of m, which another server has sent as f, if its headers ask for one. It returns false
// for a trace-only message that cannot be traced; the caller drops that message.
func (d *Dispatcher) traceRelayed(m *Message, acc *Account, f *codec.Frame) (goes bool) {
	if !AsksForTrace(acc, f.Header()) {
		return true
	}
	lines, external := TraceHeaders(f.Header())
	if lines == nil {
		return true
	}
	r := tracing.NewRequest(lines, external)
	if external { // the first server has made the sampling decision
		r.Dest = acc.Definition.Load().Trace.Dest
	}
	if m.From.Neighbour == nil || !sublist.IsValidPublishSubject(r.Dest) {
		return !r.Only
	}
	m.Trace = d.hub.newTrace(r, acc, f, m.From.Neighbour.peer(m.From.Conn))
	return true
}

func (n *Neighbour) peer(c *loop.Conn) tracing.Peer {
	return tracing.Peer{Kind: n.Kind, CID: cmp.Or(n.ID, c.ID()), Name: n.Name}
}

// ForwardTraced is ForwardAway for a traced message. home may be nil.
func (d *Dispatcher) ForwardTraced(to *loop.Conn, acc *Account, m *Message, home []byte, n *Neighbour, e *Envelope) bool {
	hop := m.Trace.record.Cross(n.peer(to), n.Traces)
	if m.Trace.record.Only && !n.Traces {
		return false
	}
	head, body := m.Content()
	f := *m.Frame
	f.HeaderLen = len(head)
	f.Payload = append(append(make([]byte, 0, len(head)+len(body)), head...), body...)
	own := *m
	own.Frame = withHeader(&f, tracing.HopHeader, hop)
	own.shared = nil
	own.hop = nil
	return d.ForwardAway(to, acc, &own, nil, home, e)
}

// offer is deliver for a message that may be traced.
func (d *Dispatcher) offer(m *Message, sub *Subscription) bool {
	if m.Trace != nil {
		return d.deliverTraced(m, sub)
	}
	return d.deliver(m, sub)
}
