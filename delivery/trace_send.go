package delivery

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"strings"
	"sync/atomic"

	"github.com/klauspost/compress/s2"

	"peregrine/codec"
)

// Coding is the compression of a trace or answer that its reader asked for.
type Coding string

const (
	CodingNone     Coding = ""
	codingGzip     Coding = "gzip"
	codingSnappy   Coding = "snappy"
	codingIdentity Coding = "identity" // the reader asked for an unknown coding
)

// CodingOf returns the coding for the value of an Accept-Encoding header.
func CodingOf(accepted string) Coding {
	accepted = strings.ToLower(accepted)
	switch {
	case accepted == "":
		return CodingNone
	case strings.Contains(accepted, "snappy"), strings.Contains(accepted, "s2"):
		return codingSnappy
	case strings.Contains(accepted, "gzip"):
		return codingGzip
	}
	return codingIdentity
}

// Pack compresses b. header is a header block that names the coding, or nil.
func (c Coding) Pack(b []byte) (header, packed []byte) {
	var room bytes.Buffer
	switch c {
	case CodingNone:
		return nil, b
	case codingGzip:
		z := gzip.NewWriter(&room)
		_, _ = z.Write(b) // writing to a buffer does not fail
		_ = z.Close()
		b = room.Bytes()
	case codingSnappy:
		z := s2.NewWriter(&room, s2.WriterSnappyCompat(), s2.WriterConcurrency(1))
		_, _ = z.Write(b)
		_ = z.Close()
		b = room.Bytes()
	case codingIdentity:
	}
	header = codec.AppendHeaderLine(codec.AppendHeaderStart(nil), "Content-Encoding", string(c))
	return codec.AppendHeaderEnd(header), b
}

// Bounds of the traces that wait for publication.
const (
	tracesWaitingMax = 4 << 10
	traceEventsMax   = 1 << 20 // of all waiting traces together
)

// traceQueue holds traces for one goroutine, which encodes and publishes them: a
// message with many receivers has a long trace. When the queue is full, a trace is lost
// and the log says so.
type traceQueue struct {
	hub     *Hub
	in      chan *Trace
	events  atomic.Int64
	dropped atomic.Int64
}

func newTraceQueue(h *Hub) *traceQueue {
	q := &traceQueue{hub: h, in: make(chan *Trace, tracesWaitingMax)}
	h.Go(q.run)
	return q
}

// send takes ownership of t. Without a system account the trace is dropped. Any
// goroutine.
func (q *traceQueue) send(t *Trace) {
	if q.hub.options().SystemAccount == "" {
		return
	}
	n := int64(len(t.events))
	if q.events.Add(n) <= traceEventsMax || n > traceEventsMax && q.events.Load() == n {
		select {
		case q.in <- t:
			return
		default:
		}
	}
	q.events.Add(-n)
	if lost := q.dropped.Add(1); lost&(lost-1) == 0 { // 1, 2, 4, …: at most one line for each doubling
		q.hub.log.Warnf("Too many message traces are waiting, %d lost so far, the last to %q", lost, t.Dest)
	}
}

func (q *traceQueue) run() {
	for {
		select {
		case t := <-q.in:
			q.publish(t)
			q.events.Add(-int64(len(t.events)))
		case <-q.hub.quit:
			return
		}
	}
}

// traceReport is the published form of a trace.
type traceReport struct {
	Server  any          `json:"server"`
	Request traceRequest `json:"request"`
	Hops    int          `json:"hops,omitempty"` // servers that publish further events
	Events  []any        `json:"events"`
}

type traceRequest struct {
	Header  map[string][]string `json:"header,omitempty"`
	MsgSize int                 `json:"msgsize,omitempty"`
}

// publish encodes t and publishes it in the publisher's account.
func (q *traceQueue) publish(t *Trace) {
	h := q.hub
	text, err := json.Marshal(&traceReport{h.serverInfo(), traceRequest{t.headers, t.size}, t.hops, t.events})
	if err == nil {
		m := &OwnedMessage{Subject: t.Dest, firstLoop: true} // an answer and its request may be in different accounts
		m.Header, m.Payload = t.coding.Pack(text)
		err = h.Publish(t.acc, m, nil)
	}
	if err != nil {
		h.log.Debugf("Trace to %q of account %q not published: %v", t.Dest, t.acc.Name, err)
	}
}

// Send publishes the trace and takes ownership of it. t may be nil.
func (t *Trace) Send() {
	if t != nil {
		t.close()
	}
}
