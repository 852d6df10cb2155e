package mqtt

import (
	"sync"
	"sync/atomic"
	"time"

	"peregrine/codec/mqtt"
	"peregrine/delivery"
	"peregrine/internal/protocols/mqtt/broker"
	"peregrine/internal/protocols/mqtt/message"
	"peregrine/loop"
)

// home runs the broker of an account.
type home struct {
	service *Service
	account *delivery.Account
	d       *delivery.Dispatcher // of the home's loop
	stepper func()               // step as a value, made once
	ringer  func()

	// Any goroutine.
	settings  atomic.Pointer[broker.Settings]
	mark      atomic.Pointer[string] // see broker.Broker.KeptMark
	sessions  atomic.Int64
	cost      atomic.Int64 // of the unfinished events
	work      atomic.Int64 // events and wills that wait, plus 1 if the broker is not idle
	retired   atomic.Bool  // the account is gone, so timers do not run any more
	dropped   atomic.Int64 // messages of other servers
	retaining atomic.Int64 // unfinished messages with RETAIN
	lease     atomic.Int64 // see broker.Broker.ReadLease
	queues    atomic.Pointer[broker.Queues]

	mu      sync.Mutex // guards the next four
	events  []event
	replies replies
	held    []*delivery.Origin // publishers that wait until cost has fallen
	rung    bool               // a step is on its way

	// Owned by the home's loop.
	broker *broker.Broker
	taken  []event // taken[next:] wait for the broker
	next   int
	spare  replies
	steps  uint64
	busy   bool // counts in work
	timer  loop.Timer
	due    int64 // of timer
	output output
}

// eventKind selects the method of the broker.
type eventKind uint8

const (
	callEvent eventKind = iota
	publishEvent
	retainEvent
	releaseEvent
	answerEvent
	ackEvent
)

// event is work for the broker.
type event struct {
	kind eventKind
	// An ackEvent is this packet.
	packet mqtt.Type
	code   mqtt.Code
	id     uint16
	conn   *Conn

	job  *broker.Job
	call func(*broker.Broker)
}

// The cost of an event is its memory in bytes until it is finished.
const (
	jobCost        = 512 // without the message
	ackCost        = 64
	connCostMax    = 2 << 20
	accountCostMax = 32 << 20
)

func newHome(s *Service, acc *delivery.Account) *home {
	h := &home{service: s, account: acc, d: s.Hub.Home(acc)}
	h.stepper, h.ringer, h.output.origin.Account = h.step, h.ring, acc
	h.settings.Store(s.Settings(acc))
	h.mark.Store(new(string))
	h.queues.Store(new(broker.Queues))
	h.broker = broker.New(host{h, s.Log}, h.settings.Load())
	return h
}

// run calls f in a step. Any goroutine.
func (h *home) run(f func(*broker.Broker)) { h.post(event{call: f}) }

// post adds an event to the inbox. Any goroutine.
func (h *home) post(e event) {
	h.work.Add(1)
	h.mu.Lock()
	h.events = append(h.events, e)
	h.unlockAndRing()
}

func (h *home) ring() {
	h.mu.Lock()
	h.unlockAndRing()
}

func (h *home) unlockAndRing() {
	rung := h.rung
	h.rung = true
	h.mu.Unlock()
	if !rung {
		h.d.Loop.PostTask(h.stepper)
	}
}

// throttle stops reading a publisher while the account has too much unfinished work. It runs on the publisher's loop.
func (h *home) throttle(o *delivery.Origin) {
	if h.cost.Load() < accountCostMax || o.Held() {
		return
	}
	o.Hold()
	h.mu.Lock()
	h.held = append(h.held, o)
	h.unlockAndRing()
}

// step runs the broker for one turn.
func (h *home) step() {
	h.steps++
	h.mu.Lock()
	h.rung = false
	answers := h.replies
	h.replies = h.spare
	h.mu.Unlock()

	b := h.broker
	b.Begin(broker.Time{Nanos: h.d.Loop.Clock() + 1, UnixMillis: unixMillis()}, h.settings.Load())
	// Events come first, so the broker knows of a newer retained message before it sends an older one.
	handled, left := h.handleEvents()
	answers.passTo(b)
	next := b.End()
	h.flush()
	h.spare = answers.emptied()
	h.report(handled)
	h.releaseHeld()
	h.schedule(next, left && !b.Waits())
}

func (h *home) releaseHeld() {
	if h.cost.Load() >= accountCostMax/2 {
		return
	}
	h.mu.Lock()
	held := h.held
	h.held = nil
	h.mu.Unlock()
	for _, o := range held {
		o.Dispatcher.Loop.Post(o.Release)
	}
}

// handleEvents passes events to the broker until the broker or the turn has no room. left reports whether work may be left.
func (h *home) handleEvents() (handled int, left bool) {
	for refilled := false; ; handled++ {
		if !h.broker.Proceed() {
			return handled, true
		}
		if h.next == len(h.taken) {
			if refilled || !h.refill() {
				return handled, false
			}
			refilled = true
		}
		if handled%64 == 63 && h.d.Loop.Overdue() {
			return handled, true
		}
		e := h.taken[h.next]
		h.taken[h.next] = event{}
		h.next++
		h.handle(&e)
	}
}

// eventsKept bounds the events for which an empty inbox keeps memory.
const eventsKept = 8 << 10

// refill takes the events of the inbox, and reports whether there were any. A later post rings again.
func (h *home) refill() bool {
	if cap(h.taken) > eventsKept {
		h.taken = nil
	}
	h.mu.Lock()
	h.taken, h.events, h.next = h.events, h.taken[:0], 0
	h.mu.Unlock()
	h.broker.Arrived()
	return len(h.taken) > 0
}

func (h *home) handle(e *event) {
	switch b := h.broker; e.kind {
	case callEvent:
		e.call(b)
	case publishEvent:
		b.Publish(e.job)
	case retainEvent:
		b.Retain(e.job)
	case releaseEvent:
		b.Release(e.job)
	case answerEvent:
		b.Answer(e.job)
	case ackEvent:
		b.Acknowledge(&e.conn.link, e.packet, e.id, e.code)
		h.finished(e.conn, ackCost)
	}
}

// finished gives back the cost of an event. c is nil if no connection has posted it.
func (h *home) finished(c *Conn, cost int) {
	h.cost.Add(-int64(cost))
	if c != nil && c.cost.Add(-int64(cost)) < connCostMax/2 && c.throttled.Load() && c.throttled.Swap(false) {
		c.client.Dispatcher.Loop.Post(c.client.Release)
	}
}

// report makes the state of the broker visible to other goroutines. handled is the number of events of this step.
func (h *home) report(handled int) {
	b := h.broker
	if mark := b.KeptMark(); mark != *h.mark.Load() {
		own := mark // mark itself would be allocated in each step
		h.mark.Store(&own)
	}
	if queues := b.Queues(); queues != *h.queues.Load() {
		own := queues
		h.queues.Store(&own)
	}
	h.sessions.Store(int64(b.Sessions()))
	if lease := b.ReadLease(); lease != h.lease.Load() {
		h.lease.Store(lease)
	}
	change := -int64(handled)
	switch busy := !b.Idle(); {
	case busy && !h.busy:
		change, h.busy = change+1, true
	case !busy && h.busy:
		change, h.busy = change-1, false
	}
	h.work.Add(change)
}

// schedule arranges the next step. next is the result of Broker.End.
func (h *home) schedule(next int64, more bool) {
	l := h.d.Loop
	switch wait := time.Duration(next - l.Clock()); {
	case more, next != 0 && wait <= 0:
		h.ring()
	case next == 0 || h.retired.Load():
		l.Cancel(&h.timer)
	case !h.timer.Armed() || next < h.due:
		h.due = next
		l.AfterFunc(&h.timer, precisely(wait), h.ringer)
	}
}

// precisely shortens a long delay, whose timer may be a quarter of a second late. The caller waits for the rest with a short timer.
func precisely(d time.Duration) time.Duration {
	if d < time.Second {
		return d
	}
	return d - 300*time.Millisecond
}

// replies holds the messages for the broker's own subjects.
type replies struct {
	bytes []byte
	items []reply
}

// reply contains the lengths of the parts of a message, or the id of a request without a receiver.
type reply struct {
	subject, header, payload int
	unreached                uint64
}

// repliesMax bounds replies.bytes. The broker's own limits keep its answers far below that.
const repliesMax = 256 << 20

// Receive implements delivery.Receiver for the broker's own subjects.
func (h *home) Receive(_ *delivery.Dispatcher, m *delivery.Message, _ *delivery.Subscription) bool {
	if m.TraceOnly() {
		return false
	}
	header, payload := m.Content()
	h.mu.Lock()
	r := &h.replies
	taken := len(r.bytes) < repliesMax
	if taken {
		r.bytes = append(append(append(r.bytes, m.Subject...), header...), payload...)
		r.items = append(r.items, reply{subject: len(m.Subject), header: len(header), payload: len(payload)})
	}
	h.unlockAndRing()
	return taken
}

func (r *replies) passTo(b *broker.Broker) {
	if len(r.items) == 0 {
		return
	}
	rest, m := r.bytes, new(message.Message)
	take := func(n int) []byte {
		part := rest[:n:n]
		rest = rest[n:]
		return part
	}
	for _, item := range r.items {
		if item.unreached != 0 {
			b.Unreached(item.unreached)
			continue
		}
		m.Subject, m.Header, m.Payload = take(item.subject), take(item.header), take(item.payload)
		b.Receive(m)
	}
}

// emptied returns the memory of r for the next messages.
func (r *replies) emptied() replies {
	if cap(r.bytes) > scratchMax {
		return replies{}
	}
	return replies{r.bytes[:0], r.items[:0]}
}
