package delivery

import (
	"strconv"

	"peregrine/codec"
	"peregrine/internal/delivery/internal/tracing"
	"peregrine/sublist"
)

// A message is traced if its headers ask for that: the server records what happens to
// the message, and publishes the record on the subject that the headers, or the
// account, name.
//
//	session.publish ─▶ BeginTrace ─▶ Client.Publish ─▶ deliverAllTraced … ─▶ Trace.Send ─▶ tracing.Queue
//
// Messages without such headers only pass AsksForTrace.

// AcceptEncoding is the header in which the reader of a trace or answer asks for a Coding.
const AcceptEncoding = tracing.AcceptEncoding

// Trace records what happens to one message. It belongs to the publisher's loop, and
// after Send to the queue.
type Trace struct {
	Dest   string
	hub    *Hub
	acc    *Account // the publisher's account
	record tracing.Record
}

// TraceStore is what a stream made of a message.
type TraceStore = tracing.Store

// Reasons why a receiver did not get a message.
const (
	traceNoEcho      = "Not delivered because of no echo"
	traceDenied      = "Not delivered because subscription denies this subject"
	traceSubClosed   = "Not delivered because subscription is closed"
	traceMaxExceeded = "Not delivered because auto-unsubscribe exceeded"
	traceGone        = "Not delivered because client is closed"
)

// AsksForTrace reports whether a header block may ask for a trace in acc. A traceparent header has no effect unless
// the account has a destination for traces.
func AsksForTrace(acc *Account, block []byte) bool {
	return tracing.Asks(block, acc.Definition.Load().Trace.Dest != "")
}

// TraceHeaders returns the header lines of a block that asks for a trace, and nil for
// other blocks. Keys keep their case. external is set if a traceparent header asks: the
// account's configuration names the destination then.
func TraceHeaders(block []byte) (lines map[string][]string, external bool) {
	return tracing.Headers(block)
}

// TraceVerdict tells what happens to a message that asks for a trace.
type TraceVerdict uint8

const (
	TraceGoes   TraceVerdict = iota // the message is delivered, traced or not
	TraceEnds                       // the message is delivered, and other servers must not trace it
	TraceDrops                      // the message is dropped
	TraceDenied                     // the message is dropped, because the client may not publish to the trace's destination
)

// BeginTrace starts the trace of a message with these headers. The trace is nil if the
// message is not traced. With TraceDenied only its Dest is set.
func (c *Client) BeginTrace(f *codec.Frame, lines map[string][]string, external bool) (*Trace, TraceVerdict) {
	r, otherwise := tracing.NewRequest(lines, external), TraceGoes
	if r.Only {
		otherwise = TraceDrops
	}
	if r.Origin != "" {
		c.Errorf("Message tracing disabled because of header %q with value=%q", tracing.OriginHeader, r.Origin)
		return nil, max(otherwise, TraceEnds)
	}
	if external {
		asked := c.Account.Definition.Load().Trace
		if asked.Dest == "" {
			return nil, TraceGoes
		}
		if r.Dest = asked.Dest; !sampledTrace(c.Dispatcher, asked.Sampling) {
			return nil, TraceEnds
		}
	}
	if !sublist.IsValidPublishSubject(r.Dest) {
		c.Errorf("Destination %q is not valid, won't be able to trace events", r.Dest)
		return nil, otherwise
	}
	if !c.mayTraceTo([]byte(r.Dest)) {
		return &Trace{Dest: r.Dest}, TraceDenied
	}
	r.Hop = "" // a trace that a client begins has no earlier hops
	return c.Dispatcher.hub.newTrace(r, c.Account, f, tracing.Peer{Kind: tracing.KindClient, CID: c.Conn.ID(), Name: c.name()}), TraceGoes
}

// newTrace begins the trace of the message f, which the connection from has published in acc.
func (h *Hub) newTrace(r tracing.Request, acc *Account, f *codec.Frame, from tracing.Peer) *Trace {
	t := &Trace{Dest: r.Dest, hub: h, acc: acc}
	t.record.Room = h.traces.Room()
	t.record.Begin(r, from, acc.Name, string(f.Subject), f.Size)
	return t
}

// sampledTrace decides by chance. The reference traces one percent more than
// configured, too.
func sampledTrace(d *Dispatcher, percent int) bool {
	return percent <= 0 || percent >= 100 || int(d.Random()%100) <= percent
}

// mayTraceTo reports whether the client may have traces sent to dest. Permissions to
// answer requests do not count.
func (c *Client) mayTraceTo(dest []byte) bool {
	return c.mayReach(dest) && (c.perms.rules == nil || !c.perms.rules.LimitsPublish() ||
		c.Dispatcher.verdicts.mayPublish(c.perms.rules, dest))
}

// WithoutTrace returns a copy of f with a header that turns tracing off on other
// servers.
func WithoutTrace(f *codec.Frame) *codec.Frame { return withHeader(f, tracing.DestHeader, tracing.Off) }

// withHeader returns a copy of f whose headers have exactly one line with that key.
func withHeader(f *codec.Frame, key, value string) *codec.Frame {
	return withHead(f, codec.AppendHeaderLast(nil, f.Header(), key, value), f.Body())
}

// withHead returns a copy of f with another header block and payload. It takes ownership of head.
func withHead(f *codec.Frame, head, body []byte) *codec.Frame {
	g := *f
	g.Payload = append(head, body...)
	g.HeaderLen, g.Size, g.Tail = len(head), len(g.Payload), nil
	g.HdrToken, g.SizeToken = strconv.AppendInt(nil, int64(g.HeaderLen), 10), strconv.AppendInt(nil, int64(g.Size), 10)
	return &g
}

// TraceOnly reports whether the message must be traced but not delivered. A Receiver
// then returns true if it would take the message, and ignores it.
func (m *Message) TraceOnly() bool { return m.Trace != nil && m.Trace.record.Only }

// Kept returns the header block of a message as somebody stores it who delivers it later: then the
// message is not traced again. header is borrowed.
func (m *Message) Kept(header []byte) []byte {
	if m.Trace == nil || len(header) == 0 {
		return header
	}
	return codec.AppendHeaderSet(nil, header, tracing.DestHeader, tracing.Off)
}

// Refuse records that the message was not accepted. t may be nil.
func (t *Trace) Refuse(text string) {
	if t != nil {
		t.record.Refuse(text)
	}
}

// Request notes that the message is a request to the system account.
func (t *Trace) Request(system string, subject []byte) {
	t.record.ServiceImport(system, string(subject), string(subject))
}

// Store notes that a stream decides about the message. The trace is not published before done was
// called, once, on any goroutine: it sets the fields of the event.
func (t *Trace) Store(stream string) (done func(func(*TraceStore))) {
	return t.record.Store(stream, t.queue)
}

// Send publishes the trace and takes ownership of it. t may be nil.
func (t *Trace) Send() {
	if t != nil && t.record.Close() {
		t.queue()
	}
}

// queue passes a complete trace on for publication. Without a system account the trace is
// dropped. Any goroutine.
func (t *Trace) queue() {
	if t.hub.options().SystemAccount != "" {
		t.hub.traces.Send(&t.record, t.Dest, t.publish)
	}
}

// publish publishes the report in the publisher's account.
func (t *Trace) publish(header, report []byte) error {
	// An answer and its request may be in different accounts, so all reports take the first loop.
	return t.hub.Publish(t.acc, &OwnedMessage{Subject: t.Dest, Header: header, Payload: report, firstLoop: true}, nil)
}

// Coding is the compression of a trace or answer that its reader asked for.
type Coding = tracing.Coding

// CodingNone leaves the text as it is.
const CodingNone = tracing.CodingNone

// CodingOf returns the coding for the value of an Accept-Encoding header.
func CodingOf(accepted string) Coding { return tracing.CodingOf(accepted) }
