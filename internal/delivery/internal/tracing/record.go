package tracing

import (
	"encoding/json"
	"strconv"
	"sync/atomic"
	"time"

	"peregrine/internal/base/memory"
)

// Record collects the events of one message. It belongs to the publisher's loop until Close.
type Record struct {
	Only bool   // no receiver gets the message
	Here string // the account that the message is in now
	Room int64  // see Queue.Room; it is set before Begin

	account string // the publisher's account
	request Request
	size    int
	bytes   int64 // estimates the memory, and the length of the report
	ingress *ingress
	events  []any
	open    atomic.Int32 // streams that have not decided yet, less one after Close
	hops    int          // servers that continue the trace
}

// Peer is a connection that sends or receives a traced message.
type Peer struct {
	Kind int
	CID  uint64
	Name string
}

// Kinds of connections, with the numbers that reports show.
const (
	KindClient   = 0
	KindRoute    = 1
	KindGateway  = 2
	KindLeafNode = 4
)

// Reasons why another server publishes no report.
const (
	remoteDrops  = "Not delivered because remote does not support message tracing"
	remoteSilent = "Message delivered but remote does not support message tracing so no trace event generated from there"
)

// Begin notes that a message of size bytes has arrived. It is the first call for a zero Record.
func (r *Record) Begin(asked Request, from Peer, account, subject string, size int) {
	r.Only = asked.Only
	r.Here = account
	r.account = account
	r.request = asked
	r.size = size
	for key, values := range asked.lines {
		for _, value := range values {
			r.bytes += lineBytes + memory.OfJSONString(key) + memory.OfJSONString(value)
		}
	}
	r.ingress = &ingress{event: happens("in"), Kind: from.Kind, CID: from.CID, Name: from.Name, Account: account, Subject: subject}
	r.note(r.ingress)
}

// Refuse notes that the message was not accepted.
func (r *Record) Refuse(text string) { r.ingress.Error = text }

// Mapping notes that a mapping has changed the subject.
func (r *Record) Mapping(to string) { r.note(&mapping{happens("sm"), to}) }

// StreamImport notes that the message enters an account that imports it, with the subject to.
func (r *Record) StreamImport(account, to string) { r.note(&streamImport{happens("se"), account, to}) }

// StreamImportOnce is StreamImport, unless the record has that event already.
func (r *Record) StreamImportOnce(account, to string) {
	for _, event := range r.events {
		if e, ok := event.(*streamImport); ok && e.Account == account && e.To == to {
			return
		}
	}
	r.StreamImport(account, to)
}

// ServiceImport notes that a request or its answer enters an account, and how its subject changes.
func (r *Record) ServiceImport(account, from, to string) {
	r.note(&serviceImport{happens("si"), account, from, to})
}

// Deliver notes the delivery to a subscription of a client. obstacle is the reason why the client
// does not get the message, or "".
func (r *Record) Deliver(to Peer, subject, queue, obstacle string) {
	r.note(&egress{
		event: happens("eg"), Kind: to.Kind, CID: to.CID, Name: to.Name, Account: r.foreign(),
		Subscription: subject, Queue: queue, Error: obstacle,
	})
}

// Cross notes that the message goes to another server, and returns its value of HopHeader. The second
// message that the first server sends has the hop 2, and the first one that its receiver sends has the
// hop 2.1. traces tells whether the other server continues traces; it counts as a hop either way.
func (r *Record) Cross(to Peer, traces bool) (hop string) {
	r.hops++
	e := &egress{event: happens("eg"), Kind: to.Kind, CID: to.CID, Name: to.Name, Hop: strconv.Itoa(r.hops)}
	if r.request.Hop != "" {
		e.Hop = r.request.Hop + "." + e.Hop
	}
	if to.Kind == KindLeafNode {
		e.Account = r.foreign()
	}
	switch {
	case traces:
	case r.Only:
		e.Error = remoteDrops
	default:
		e.Error = remoteSilent
	}
	r.note(e)
	return e.Hop
}

// foreign returns the account that the message is in, or "" for the publisher's account.
func (r *Record) foreign() string {
	if r.Here == r.account {
		return ""
	}
	return r.Here
}

// Store notes that a stream decides about the message. The stream calls done once, on any goroutine,
// to set the fields of the event. done calls complete if the record has waited only for this stream.
func (r *Record) Store(stream string, complete func()) (done func(set func(*Store))) {
	e := &Store{event: happens("js"), Stream: stream}
	r.note(e)
	r.open.Add(1)
	return func(set func(*Store)) {
		set(e)
		e.Time = time.Now()
		if r.Close() {
			complete()
		}
	}
}

// Close ends the work of the publisher's loop. It returns false if a stream has not decided yet.
func (r *Record) Close() (complete bool) { return r.open.Add(-1) < 0 }

// lineBytes and eventBytes are the memory of a header line and of an event, without their texts.
const lineBytes, eventBytes = 96, 64

// note adds an event. A record that exceeds its room keeps nothing.
func (r *Record) note(event any) {
	if r.bytes <= r.Room {
		r.bytes += eventBytes + memory.OfJSON(event)
		r.events = append(r.events, event)
	}
	if r.bytes > r.Room {
		r.events = nil
		r.request.lines = nil
	}
}

// encode returns the report, in the coding that the message has asked for.
func (r *Record) encode(server any) (header, body []byte, err error) {
	text, err := json.Marshal(&report{server, request{r.request.lines, r.size}, r.hops, r.events})
	if err != nil {
		return nil, nil, err
	}
	header, body = CodingOf(r.request.first(AcceptEncoding)).Pack(text)
	return header, body, nil
}
