package consumer

import (
	"slices"

	"peregrine/internal/base/tracking"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// A series is a run of first deliveries of in-memory messages to one pull client. It leaves the same state as single deliveries, but costs
// the shard less: consumers at the same position share the search, and another goroutine may format the messages.
const (
	seriesMin, seriesMax = 8, 256
	seriesRequests       = 4       // with more waiting requests, messages go one by one
	seriesSizeMax        = 4 << 10 // a series cannot start at a larger message
	ackNumbersBytes      = 40      // about the length of the numbers in a reply subject
)

// A SeriesPort is a Port that takes several deliveries at once.
type SeriesPort interface {
	// Window returns the window that the consumers of the goroutine share.
	Window() *Window
	// DeliverSeries is Deliver for each message of s. See Window.Keep for the use of s after the call.
	DeliverSeries(s *Series)
}

// A Series is a run of messages for one client.
type Series struct {
	To       string // as in Delivery
	Tag      int
	Tracker  *tracking.Tracker
	Messages []store.Message // a part of the Window
	Bytes    int             // of their headers and payloads

	prefix     []byte            // of the reply subjects; never changes
	delivery   store.DeliverySeq // of the first message
	numPending uint64            // before the first message
}

// Each calls deliver for each message with its reply subject, which is borrowed.
func (s *Series) Each(room []byte, deliver func(m *store.Message, ack []byte)) {
	var acks api.AckWriter
	for i := range s.Messages {
		m := &s.Messages[i]
		n := uint64(i)
		room = acks.Append(room[:0], s.prefix, &api.Ack{
			Deliveries: 1, StreamSeq: uint64(m.Seq), ConsumerSeq: uint64(s.delivery) + n, Time: m.Time, Pending: s.numPending - n - 1,
		})
		deliver(m, room)
	}
}

// A Window has the messages of the last search for a series. The zero value is empty.
type Window struct {
	search   search
	config   *Config // has the filter
	messages []store.Message
	complete bool // a search for more messages would find no more in memory
	kept     bool // another goroutine may use the messages, so their memory is not reused
	views    []store.View
}

// search identifies a search by its start and by stream counters, at least one of which changes with each addition or removal.
type search struct {
	msgs       *store.Queries
	from, last store.Seq
	held       uint64
}

// Keep leaves the current messages unchanged forever. So any goroutine may use a copy of the current Series.
func (w *Window) Keep() { w.kept = true }

// Clear releases the messages. The owner calls it at the end of each turn.
func (w *Window) Clear() {
	if w.kept {
		w.messages = nil
	}
	clear(w.messages)
	*w = Window{messages: w.messages[:0], views: w.views}
}

// find returns up to n messages for c that are in memory, beginning with the first one at or after from.
func (w *Window) find(c *Consumer, from store.Seq, n int) []store.Message {
	s := search{msgs: c.msgs, from: from}
	_, s.last = c.msgs.Bounds()
	s.held, _ = c.msgs.Held()
	if s == w.search && (w.complete || len(w.messages) >= n) && (c.cfg == w.config || (c.cfg.Filter.All() && w.config.Filter.All())) {
		return w.messages[:min(n, len(w.messages))]
	}
	if v, ok := c.msgs.InMemory(from); !ok || v.Size() > seriesSizeMax {
		return nil
	}
	w.Clear()
	own := *w // the search may pause, and another stream may use the window meanwhile
	*w = Window{}
	views, _, err := c.msgs.Views(c.cfg.Filter, from, slices.Grow(own.views[:0], n)[:0:n])
	messages := slices.Grow(own.messages, len(views))[:len(views)]
	found := 0
	for err == nil && found < len(views) && views[found].Load(&messages[found]) == nil {
		found++
	}
	clear(messages[found:])
	clear(views)
	if cap(own.views) >= n {
		views = own.views
	}
	*w = Window{search: s, config: c.cfg, messages: messages[:found], complete: found < n, views: views}
	return w.messages
}

// seriesRoom returns how many messages the next series of c may have.
func (c *Consumer) seriesRoom(now int64) int {
	cfg := c.cfg
	l := c.prefetch.ahead
	if !c.counted || c.numPending < seriesMin || c.clients.requests.len == 0 || c.clients.requests.len > seriesRequests ||
		cfg.Push() || cfg.Ack == AckFlow || cfg.Original || cfg.HeadersOnly || cfg.Priority != PriorityNone || c.throttled {
		return 0
	}
	lookingAhead := l != nil && (l.head < len(l.entries) || l.busy() || l.newest)
	if lookingAhead || c.reorders() || c.pending.again.hasEntries() || c.skip.len() > 0 { // other messages go first
		return 0
	}
	n := 0
	first := c.clients.requests.first
	for r := first; r != nil; r = r.next {
		if r.To != first.To || r.Tag != first.Tag || r.MaxBytes > 0 || r.expired(now) || c.clients.pausesRequest(c.transit, r, now) {
			return 0
		}
		n += min(max(r.Batch, 1), seriesMax)
	}
	if cfg.MaxAckPending > 0 && cfg.Ack != AckNone {
		n = min(n, cfg.MaxAckPending-c.pending.count)
	}
	return min(n, int(min(c.numPending, seriesMax)))
}

// deliverSeries delivers a series of at most budget messages, if it can. It returns their number, and subtracts their size from bytes.
func (c *Consumer) deliverSeries(now int64, budget int, bytes *int) int {
	n := min(c.seriesRoom(now), budget)
	if n < seriesMin {
		return 0
	}
	port, ok := c.port.(SeriesPort)
	if !ok {
		return 0
	}
	from := max(c.next, c.hint)
	if c.prefetch.ahead != nil {
		from = max(from, c.prefetch.ahead.from)
	}
	messages := port.Window().find(c, from, n)
	r := c.clients.requests.first
	if len(messages) == 0 || !c.port.Listening(r.To) {
		return 0
	}
	at := c.state.Delivered()
	s := &c.buffer.series
	reader := c.openTransit().readerFor(r.To, r.Tag, r)
	*s = Series{To: r.To, Tag: r.Tag, Tracker: reader.tracker(), prefix: c.buffer.prefix, delivery: at.Delivery + 1, numPending: c.numPending}
	for n = 0; n < len(messages) && *bytes > 0; n++ {
		m := &messages[n]
		at.Delivery++
		if c.transit.track(reader, m.Seq, at.Stream, at.Delivery, now) {
			c.arrived(m.Seq)
		}
		at.Stream = max(at.Stream, m.Seq)
		if c.cfg.Ack != AckNone {
			p := store.PendingMessage{Stream: m.Seq, Delivery: at.Delivery, Time: now, Deliveries: 1}
			c.pending.add(p)
			c.pending.await(&p)
			c.pending.hashes.add(at.Delivery, m.Seq, m.Time, c.pending.count)
		}
		c.clients.served(c.clients.requests.first, 0, now)
		s.Bytes += len(m.Header) + len(m.Payload)
		*bytes -= len(m.Subject) + len(s.prefix) + ackNumbersBytes + len(m.Header) + len(m.Payload)
	}
	last := messages[n-1].Seq
	c.moveTo(at)
	c.next = last + 1
	c.hint = 0
	c.numPending -= uint64(n)
	c.clients.used = now
	c.lastActive = now
	s.Messages = messages[:n]
	port.DeliverSeries(s)
	s.Messages = nil
	return n
}
