package mqtt

import (
	"sync"
	"sync/atomic"
	"time"

	"peregrine/codec/mqtt"
	"peregrine/internal/base/memory"
	"peregrine/internal/delivery"
	"peregrine/internal/protocols/mqtt/broker"
	"peregrine/internal/protocols/mqtt/message"
	"peregrine/loop"
)

// runner runs the broker of an account.
type runner struct {
	service *Service
	account *delivery.Account
	d       *delivery.Dispatcher // of the runner's loop
	stepper func()               // step as a value, made once
	ringer  func()

	// Any goroutine.
	settings     atomic.Pointer[broker.Settings]
	mark         atomic.Pointer[string] // the value of the header Nmqtt-Kept; "" if messages need none
	imports      atomic.Pointer[broker.Imports]
	restricted   atomic.Bool // a session may get only some messages of its shared subscriptions
	lagging      atomic.Bool // an exporter does not wait for the sessions, see receipts
	sessions     atomic.Int64
	cost         memory.Counter // of the unfinished events
	queued       memory.Counter // messages that wait for unstored sessions or for JetStream
	replyBytes   memory.Counter
	clean        memory.Counter // the memory of clean sessions
	work         atomic.Int64   // events and wills that wait, plus 1 if the broker is not idle
	retired      atomic.Bool    // the account is gone, so timers run only for unfinished events
	dropped      atomic.Int64   // messages of other servers
	retaining    atomic.Int64   // unfinished messages with RETAIN
	readDeadline atomic.Int64   // the connections may be read until then; 0: no limit
	queues       atomic.Pointer[broker.Queues]

	// arriving has the jobs that the publication of each loop is about to post. Each loop owns its element.
	arriving [][]*broker.Job

	mu          sync.Mutex               // guards the next seven
	missed      map[broker.Pick]struct{} // the targets of dropped messages
	settlements []settlement
	events      []event
	replies     replies
	paused      []pausedSender
	pausedLinks []pausedSender
	rung        bool // a step is on its way

	// Owned by the runner's loop.
	broker   *broker.Broker
	taken    []event // taken[next:] wait for the broker
	next     int
	spare    replies
	steps    uint64
	returned int64 // cost of the events that this step has finished
	busy     bool  // counts in work
	bytes    int   // counts in Service.memory
	timer    loop.Timer
	due      int64 // of timer
	output   output

	receipts receipts
	pressure pressure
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
	// An ordered event does not overtake another ordered one of conn, see receipts.admit.
	ordered bool
	// An ackEvent is this packet.
	packet mqtt.Type
	code   mqtt.Code
	id     uint16
	conn   *Conn

	job     *broker.Job
	receipt *pendingReceipt // of a publishEvent; may be nil
	call    func(*broker.Broker)
}

// The cost of an event is its memory in bytes until it is finished.
const (
	jobCost = 512 // without the message
	ackCost = 64
)

func newRunner(s *Service, acc *delivery.Account) *runner {
	r := &runner{service: s, account: acc, d: s.Hub.Home(acc)}
	r.stepper, r.ringer, r.output.origin.Account = r.step, r.ring, acc
	r.cost.Attach(s.Hub.Memory().Pool(memory.MQTT))
	r.queued.Attach(s.Hub.Memory().Pool(memory.MQTT))
	r.replyBytes.Attach(s.Hub.Memory().Pool(memory.MQTT))
	r.clean.Attach(s.Hub.Memory().Pool(memory.Subscriptions))
	r.settings.Store(s.Settings(acc))
	r.mark.Store(new(string))
	r.imports.Store(new(broker.Imports))
	r.arriving = make([][]*broker.Job, len(s.scratch))
	r.receipts = receipts{runner: r, receivers: make(map[receiverName]*receiverState)}
	r.queues.Store(new(broker.Queues))
	r.broker = broker.New(host{r, s.Log}, r.settings.Load())
	return r
}

// run calls f in a step. Any goroutine.
func (r *runner) run(f func(*broker.Broker)) { r.post(event{call: f}) }

// post adds an event to the inbox. Any goroutine.
func (r *runner) post(e event) {
	r.work.Add(1)
	r.mu.Lock()
	r.events = append(r.events, e)
	r.unlockAndRing()
}

func (r *runner) ring() {
	r.mu.Lock()
	r.unlockAndRing()
}

func (r *runner) unlockAndRing() {
	rung := r.rung
	r.rung = true
	r.mu.Unlock()
	if !rung {
		r.d.Loop.PostTask(r.stepper)
	}
}

// step runs the broker for one turn.
func (r *runner) step() {
	r.steps++
	r.mu.Lock()
	r.rung = false
	answers := r.replies
	r.replies = r.spare
	settlements := r.settlements
	r.settlements = nil
	missed := r.missed
	r.missed = nil
	r.mu.Unlock()

	b := r.broker
	now := r.d.Loop.Clock() + 1
	b.Begin(broker.Time{Nanos: now, UnixMillis: unixMillis()}, r.settings.Load())
	for pick := range missed {
		b.Missed(pick)
	}
	for _, s := range settlements {
		r.receipts.take(s, now)
	}
	r.receipts.review(now)
	// Events come first, so the broker knows of a newer retained message before it sends an older one.
	handled, left := r.handleEvents()
	answers.passTo(b)
	next := r.receipts.nextReview(now, b.End())
	r.returnCost()
	next = r.reviewPressure(now, next)
	r.flush()
	r.returnCost()
	r.replyBytes.Add(-answers.counted())
	r.spare = answers.emptied()
	r.report(handled)
	r.queued.Set(int64(b.QueuedBytes()))
	r.schedule(next, left && !b.Waits())
}

// handleEvents passes events to the broker until the broker or the turn has no room. left reports whether work may be left.
func (r *runner) handleEvents() (handled int, left bool) {
	for refilled := false; ; handled++ {
		if !r.broker.Proceed() {
			return handled, true
		}
		if handled%64 == 63 && r.d.Loop.Overdue() {
			return handled, true
		}
		if e, ok := r.receipts.unpark(); ok {
			r.handle(&e)
			continue
		}
		if r.next == len(r.taken) {
			if refilled || !r.refill() {
				return handled, false
			}
			refilled = true
		}
		e := r.taken[r.next]
		r.taken[r.next] = event{}
		r.next++
		if r.receipts.admit(&e) {
			r.handle(&e)
		}
	}
}

// eventsKept bounds the events for which an empty inbox keeps memory.
const eventsKept = 8 << 10

// refill takes the events of the inbox, and reports whether there were any. A later post rings again.
func (r *runner) refill() bool {
	if cap(r.taken) > eventsKept {
		r.taken = nil
	}
	r.mu.Lock()
	r.taken, r.events, r.next = r.events, r.taken[:0], 0
	r.mu.Unlock()
	r.broker.Arrived()
	return len(r.taken) > 0
}

func (r *runner) handle(e *event) {
	switch b := r.broker; e.kind {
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
		b.Acknowledge(&e.conn.brokerConn, e.packet, e.id, e.code)
		r.finished(e.conn, ackCost)
	}
}

// finished gives back the cost of an event. c is nil if no connection has posted it.
func (r *runner) finished(c *Conn, cost int) {
	r.returned += int64(cost)
	r.pressure.moved = true
	if c != nil {
		c.cost.Add(-int64(cost))
	}
}

// returnCost changes the shared counter once for many events.
func (r *runner) returnCost() {
	if r.returned != 0 {
		r.cost.Add(-r.returned)
		r.returned = 0
	}
}

// report makes the state of the broker visible to other goroutines. handled is the number of events of this step.
func (r *runner) report(handled int) {
	b := r.broker
	if mark := b.KeptMark(); mark != *r.mark.Load() {
		own := mark // mark itself would be allocated in each step
		r.mark.Store(&own)
	}
	if imports := b.Imports(); imports != *r.imports.Load() {
		r.imports.Store(new(imports))
	}
	if restricted := b.Restricted(); restricted != r.restricted.Load() {
		r.restricted.Store(restricted)
	}
	if queues := b.Queues(); queues != *r.queues.Load() {
		own := queues
		r.queues.Store(&own)
	}
	r.sessions.Store(int64(b.Sessions()))
	r.clean.Set(int64(b.CleanBytes()))
	bytes := b.Bytes()
	if r.retired.Load() {
		bytes = 0
	}
	r.service.memory.update(&r.bytes, bytes)
	if deadline := b.ReadDeadline(); deadline != r.readDeadline.Load() {
		r.readDeadline.Store(deadline)
	}
	change := -int64(handled)
	switch busy := !b.Idle(); {
	case busy && !r.busy:
		change++
		r.busy = true
	case !busy && r.busy:
		change--
		r.busy = false
	}
	r.work.Add(change)
}

// schedule arranges the next step. next is the result of Broker.End.
func (r *runner) schedule(next int64, more bool) {
	l := r.d.Loop
	switch wait := time.Duration(next - l.Clock()); {
	case more, next != 0 && wait <= 0:
		r.ring()
	case next == 0 || (r.retired.Load() && r.cost.Load()+r.queued.Load() == 0): // an exporter may wait for an unfinished copy
		l.Cancel(&r.timer)
	case !r.timer.Armed() || next < r.due:
		r.due = next
		l.AfterFunc(&r.timer, precisely(wait), r.ringer)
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

// Receive implements delivery.Receiver for the broker's own subjects. The broker's requests keep their answers far below the limit.
func (run *runner) Receive(_ *delivery.Dispatcher, m *delivery.Message, _ *delivery.Subscription) bool {
	if m.TraceOnly() {
		return false
	}
	header, payload := m.Content()
	run.mu.Lock()
	r := &run.replies
	before := r.counted()
	taken := before == 0 || before/4 < run.service.overflowBytes()
	if taken {
		r.bytes = append(append(append(r.bytes, m.Subject...), header...), payload...)
		if more := r.counted() - before; more > 0 {
			run.replyBytes.Add(more)
		}
		r.items = append(r.items, reply{subject: len(m.Subject), header: len(header), payload: len(payload)})
	}
	run.unlockAndRing()
	return taken
}

// counted returns the part of the replies that runner.replyBytes has.
func (r *replies) counted() int64 { return int64(len(r.bytes)) &^ (memory.Portion - 1) }

func (r *replies) passTo(b *broker.Broker) {
	if len(r.items) == 0 {
		return
	}
	rest := r.bytes
	m := new(message.Message)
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
		m.Subject = take(item.subject)
		m.Header = take(item.header)
		m.Payload = take(item.payload)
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
