package consumer

import (
	"math"
	"slices"

	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// Options are the arguments of New.
type Options struct {
	Name     string
	Config   *Config
	Start    Start
	Messages *store.Queries
	State    *store.ConsumerState
	Port     Port
	// Fresh means that the consumer was just created. Otherwise it continues from
	// State.
	Fresh bool
	// LastDelivery and LastAck are the results of Activity before a restart, or 0.
	LastDelivery, LastAck int64
}

// A Consumer is one consumer of a stream.
type Consumer struct {
	start Start
	environment

	progress
	skip   *seqList // newest messages of their subjects that are not delivered yet
	passed Skipped

	pending pendingSet

	prefetch prefetch
	buffer   *deliveryBuffer // nil: unused lately
	transit  *transit        // nil: unused lately

	keys        *keyOrder    // nil without keys
	deadLetters *DeadLetters // nil without dead letters

	clients Clients

	// backlogSince is the time of the message with which the undelivered messages have begun, as far as Stored can tell.
	backlogSince int64

	paused      int64 // end of the pause; 0: not paused
	lastActive  int64 // time of the last delivery
	lastAck     int64
	resumed     int64  // time of New
	gaveUpAt    int64  // time at which the last message has reached MaxDeliver
	givenUp     uint64 // such messages since New
	early       bool   // no matching message has reached Config.NotBefore, so each new one may be skipped
	closed      bool
	throttled   bool
	halfResumed bool // skip or keys lack messages that were unavailable
	asserting   bool // the state was consistent at its last start or change, so setPositions checks it
}

// environment has everything outside the consumer that it works on. The consumer's parts share it. Its methods change nothing.
type environment struct {
	name  string
	cfg   *Config
	msgs  *store.Queries
	state *store.ConsumerState
	port  Port
}

func (e *environment) lastStored() store.Seq {
	_, last := e.msgs.Bounds()
	return last
}

// deliveryBuffer is the memory for a delivery.
type deliveryBuffer struct {
	message  store.Message
	prefix   []byte // beginning of the reply subjects for acknowledgements
	ack      []byte // the reply subject
	acks     api.AckWriter
	delivery Delivery // for calls of Port.Deliver
	series   Series   // for calls of SeriesPort.DeliverSeries
}

// Cool gives back memory that only a consumer in use needs. It returns false while messages
// are being read or are in transit.
func (c *Consumer) Cool() bool {
	if c.prefetch.reading() || c.transit.firstRemote() != nil {
		return false
	}
	if len(c.transit.open()) > 0 && (c.transit.awaitsResults() || c.transit.newest() != nil) {
		return false
	}
	for _, s := range c.transit.open() {
		if c.pending.count > 0 {
			c.pending.noteRecipient(&s, s.reached())
		}
	}
	c.transit = nil
	if c.keys != nil {
		c.keys.cool()
	}
	c.prefetch.forget()
	c.buffer = nil
	c.state.Shrink()
	c.pending.cool()
	return true
}

// Activity returns the times of the last delivery and of the last acknowledgement. 0 means never.
func (c *Consumer) Activity() (delivery, ack int64) { return c.lastActive, c.lastAck }

// spentTime marks a pending message that has reached MaxDeliver.
const spentTime = math.MaxInt64

// New returns a consumer. now is the current time.
func New(o Options, now int64) *Consumer {
	c := &Consumer{start: o.Start, lastActive: o.LastDelivery, lastAck: o.LastAck}
	c.environment = environment{name: o.Name, cfg: o.Config, msgs: o.Messages, state: o.State, port: o.Port}
	c.pending = pendingSet{environment: &c.environment, pendingIndex: &emptyPendingIndex}
	c.prefetch.environment = &c.environment
	c.clients = Clients{environment: &c.environment, modeState: &emptyModeState, used: now}
	c.clients.openModeState()
	if c.cfg.Push() {
		c.clients.push.init(c.cfg, now)
	}
	if o.Fresh {
		at := store.Position{Stream: max(c.start.Next, 1) - 1}
		c.state.Stand(at, at)
	}
	c.resume(now)
	return c
}

// resume restores the fields that are only in memory from the stored state.
func (c *Consumer) resume(now int64) {
	c.resumed = now
	c.setBack()
	c.leaveFuture(now)
	delivered := c.state.Delivered().Stream
	c.next = max(delivered+1, c.start.Next)
	c.findSkipped(delivered)
	c.skipEarly()
	c.pending.countStored()
	if c.pending.count > 0 {
		c.pending.open()
		c.pending.resumeUnsent()
		if c.pending.unsent > 0 {
			c.lowerFloor()
		}
		c.pending.rebuildDue()
	}
	if c.cfg.Original {
		c.clients.replay.until = c.lastStored()
	}
	c.counted = false
	c.arrange(now)
}

// setBack moves a consumer that is ahead of its stream to the stream's end: the newest messages were lost to damage, and
// their sequences will be reused.
func (c *Consumer) setBack() {
	last := max(c.lastStored(), max(c.start.Next, 1)-1)
	delivered, floor := c.state.Delivered(), c.state.AckFloor()
	if delivered.Stream <= last {
		return
	}
	for _, p := range c.state.AllPending(nil) {
		if p.Stream > last && !c.hasReturned(p.Stream) {
			c.state.Settle(p.Stream)
		}
	}
	delivered.Stream, floor.Stream = last, min(floor.Stream, last)
	c.state.Stand(delivered, floor)
}

// findSkipped finds the newest messages of their subjects that still have to be
// delivered, for a consumer that begins with such messages.
func (c *Consumer) findSkipped(delivered store.Seq) {
	c.skip = nil
	if c.start.Bound == 0 || delivered >= c.start.Bound {
		return
	}
	found, err := c.msgs.MultiLast(c.cfg.Filter, c.start.Bound, 0, takeSeqBuffer())
	defer returnSeqBuffer(found)
	if err == nil {
		found, _, err = c.msgs.DropOutdated(found, c.cfg.Filter, c.start.Bound)
	}
	if c.unavailable(err) {
		c.halfResumed = true
		return
	}
	if err != nil {
		found = nil
	}
	at, _ := slices.BinarySearch(found, delivered+1)
	c.skip = newSeqList(found[at:])
	c.next = max(c.next, c.start.Bound+1)
}

// Config returns the consumer's current configuration.
func (c *Consumer) Config() *Config { return c.cfg }

// Start returns the consumer's start, which the caller stores with the
// configuration. A restart needs it to continue at the right position.
func (c *Consumer) Start() Start { return c.start }

// skipEarly moves a consumer that has delivered nothing past the messages that are older than its start time. If these are
// all messages, Stored does the same with the next ones.
func (c *Consumer) skipEarly() {
	c.early = false
	if c.cfg.NotBefore == 0 || c.state.Delivered().Delivery > 0 {
		return
	}
	first, err := c.msgs.SequenceFromTime(c.cfg.NotBefore)
	if c.unavailable(err) {
		c.halfResumed = true
	}
	if err == nil {
		c.next = max(c.next, first)
		c.early = first > c.lastStored()
	}
}

// Stored reports a new message that matches the filter. at is its timestamp. Call Run afterwards, unless AwaitsClient.
func (c *Consumer) Stored(seq store.Seq, at int64) {
	if c.early {
		c.early = at < c.cfg.NotBefore
	}
	if c.early {
		c.next = max(c.next, seq+1)
	}
	if c.counted && seq >= c.next {
		if c.numPending++; c.numPending == 1 {
			c.hint = seq
			c.backlogSince = at
		}
	} else if !c.counted && !c.suspended && c.backlogSince <= c.lastActive {
		c.backlogSince = at
	}
}

// AwaitsClient reports whether Run has no work for a new message before the next pull request or subscriber.
func (c *Consumer) AwaitsClient() bool {
	return c.clients.requests.len == 0 && !c.clients.push.active && c.keys == nil && !c.halfResumed && !c.retrying &&
		len(c.transit.open()) == 0
}

// A Resumer is a Port whose owner calls Suspend.
type Resumer interface {
	// Resume ends a suspension, if there is one.
	Resume()
}

// Suspend reports whether the caller may omit Stored from now on, and Removed for sequences from below on. That ends with the next
// Run, Update or Reset, and with Resumer.Resume. The consumer then has to count its messages again. So it agrees only if the reports
// since its last use have cost as much as its last count, and if few messages can have raised that cost.
func (c *Consumer) Suspend(reports uint64) (below store.Seq, ok bool) {
	const reportSteps, fewMessages = 4, 8192
	hasCopies := c.prefetch.ahead != nil || c.prefetch.listed != nil
	startsLater := c.early || c.next > c.lastStored()
	if !c.AwaitsClient() || hasCopies || startsLater || reports*reportSteps < c.countSteps {
		return 0, false
	}
	if !c.cfg.Filter.All() && c.lastStored() > max(c.next, c.countedTo)+fewMessages {
		return 0, false
	}
	c.suspended = true
	c.counted = false
	if c.Oldest() < c.next {
		return c.next, true
	}
	return 0, true
}

// Oldest returns the lowest sequence whose removal concerns the consumer.
func (c *Consumer) Oldest() store.Seq {
	low := c.next
	if c.skip.len() > 0 {
		low = min(low, c.skip.first())
	}
	if c.keys != nil {
		low = min(low, c.keys.oldest())
	}
	if open := c.transit.open(); len(open) > 0 && c.cfg.Ack == AckNone {
		low = min(low, open[0].before+1)
	}
	if d := c.transit.firstRemote(); d != nil && c.cfg.Ack == AckNone {
		low = min(low, d.seq)
	}
	if c.pending.count+c.pending.spent > 0 {
		low = min(low, c.state.AckFloor().Stream+1)
		if c.pending.spent > 0 || (c.deadLetters != nil && c.deadLetters.failed > 0) { // these may lie below the ack floor
			low = 1
		}
	}
	return low
}

// Removed reports that a matching message was deleted, has expired or was removed
// by a limit. Call Run afterwards.
func (c *Consumer) Removed(seq store.Seq, now int64) { c.RemovedOn("", seq, now) }

// RemovedOn is Removed for a message whose subject is known. So a consumer with keys need not count again.
func (c *Consumer) RemovedOn(subject string, seq store.Seq, now int64) {
	if c.keys != nil {
		c.keys.removed(seq, subject)
	}
	if c.skip.remove(seq) {
		return
	}
	if seq >= c.next {
		if c.counted && c.numPending > 0 {
			c.numPending--
		}
		c.prefetch.ahead.drop(seq)
		return
	}
	p, ok := c.state.Pending(seq)
	if !ok {
		return
	}
	if p.Time != spentTime && !c.hasFailed(seq) && p.Deliveries > 0 && c.cfg.Ack != AckNone {
		c.port.Advise(&Advisory{Event: Terminated, Stream: seq, Delivery: p.Delivery, Deliveries: p.Deliveries, Reason: removedReason})
		c.lastAck = now
	}
	if !c.staysHeld(p, subject, now) {
		c.lose(p)
	}
}

// removedReason is the reason in the advisory about a pending message that was
// removed.
const removedReason = "Unacknowledged message was deleted"

// Purged reports that any number of messages may have been removed. Call Run
// afterwards.
func (c *Consumer) Purged(now int64) {
	c.uncount()
	for _, p := range c.state.AllPending(nil) {
		if c.isGone(p.Stream) && !c.staysHeld(p, "", now) {
			c.msgs.Spend(3)
			c.reportLoss(p)
			c.forget(p)
			c.lastAck = now
		}
	}
	c.skip = c.skip.without(c.isGone)
	first, _ := c.msgs.Bounds()
	delivered, floor := c.state.Delivered(), c.state.AckFloor()
	if before := first - 1; before > delivered.Stream && c.skip.len() == 0 {
		delivered.Stream = before
		c.next = max(c.next, before+1)
	}
	if c.reorders() {
		c.setPositions(delivered, floor)
		c.floorBehind = true
		return
	}
	if low, ok := c.pending.lowest(); ok {
		if low.Delivery > floor.Delivery {
			floor = store.Position{Delivery: low.Delivery - 1, Stream: max(floor.Stream, low.Stream-1)}
		}
	} else if !c.onlyPassed() || delivered != c.state.Delivered() { // else the floor stays, to show that the consumer has begun
		floor = delivered
	}
	c.setPositions(delivered, floor)
}

// Passed reports that a purge has removed all matching messages below a sequence. The
// consumer's position moves there.
func (c *Consumer) Passed(below store.Seq, _ int64) {
	if c.skip.len() > 0 || below <= c.next {
		return
	}
	delivered, floor := c.state.Delivered(), c.state.AckFloor()
	c.next = below
	delivered.Stream = max(delivered.Stream, below-1)
	if c.pending.count == 0 {
		floor = delivered
	}
	c.uncount()
	c.setPositions(delivered, floor)
}

// uncount forgets what the consumer knows of the messages that it has not delivered.
func (c *Consumer) uncount() {
	c.counted = false
	c.prefetch.forget()
	if c.keys != nil {
		c.keys.counted = false
		c.keys.forgetUpcoming()
	}
}

// Needs reports whether the consumer still needs a message that matches its
// filter.
func (c *Consumer) Needs(seq store.Seq) bool {
	if seq >= c.next {
		return true
	}
	if _, ok := c.state.Pending(seq); ok {
		return true
	}
	if c.cfg.Ack == AckNone && c.transit.needs(seq) {
		return true
	}
	return c.skip.has(seq) || (c.keys != nil && c.keys.needs(seq))
}

// NeedsCount reports whether the consumer's next use begins with a count of its messages.
func NeedsCount(c *Consumer) bool { return !c.counted }

// count returns the number of messages that wait for their first delivery. It computes numPending first if necessary.
func (c *Consumer) count() uint64 {
	if !c.counted {
		if port, ok := c.port.(Resumer); ok {
			port.Resume()
		}
		before := c.msgs.Steps()
		n, err := c.msgs.NumPending(c.cfg.Filter, c.next, false)
		c.countSteps = c.msgs.Steps() - before
		c.countedTo = c.lastStored()
		c.numPending = n
		c.counted = err == nil
		c.hint = 0
	}
	c.suspended = false
	n := c.numPending + uint64(c.skip.len())
	if c.keys != nil {
		n += c.keys.numDeferred()
		if c.keys.backlog.unexamined() {
			n += c.keys.backlog.numPending
		}
	}
	if c.deadLetters != nil {
		n += uint64(c.deadLetters.undelivered)
	}
	return n
}

// Commit stores the changes since the last call. Call it at the end of each turn
// of the shard, before taking the mark for which responses wait.
func (c *Consumer) Commit() error {
	if !c.msgs.Paused() { // a paused change may have taken a message from one place, and not put it into the next one
		c.raiseFloor()
	}
	return c.state.Commit()
}

// Reset forgets all pending and deferred messages, but keeps the returned ones, and continues at seq. 0 stands for the
// message after the ack floor. Deliveries are numbered from 1 again. Reset returns the sequence at which it continues.
func (c *Consumer) Reset(seq store.Seq, now int64) store.Seq {
	c.raiseFloor()
	if seq == 0 {
		seq = c.state.AckFloor().Stream + 1
		if open := c.transit.open(); len(open) > 0 && c.cfg.Ack == AckNone { // its floor includes the deliveries in transit
			seq = min(seq, open[0].first+store.Seq(open[0].reached()))
		}
	}
	for _, p := range c.state.AllPending(nil) {
		if p.Stream >= seq {
			continue
		}
		if c.hasFailed(p.Stream) {
			c.port.Advise(&Advisory{Event: DeadLetterLost, Stream: p.Stream, Reason: lostByReset})
		}
		c.port.Settled(p.Stream)
	}
	c.state.Clear()
	at := store.Position{Stream: seq - 1}
	c.state.Stand(at, at)
	c.pending.reset()
	c.transit = nil
	c.prefetch.forget()
	c.start.Next = seq
	c.next = seq
	c.counted = false
	c.drained = 0
	c.passed = Skipped{}
	c.replaceBacklog(nil)
	if c.keys != nil {
		c.keys = c.newKeyOrder(nil)
	}
	if c.cfg.LastPerSubject { // a subject may have got a newer message since
		c.start.Bound = c.lastStored()
	}
	c.findSkipped(seq - 1)
	c.skipEarly()
	c.arrange(now)
	c.lastActive = 0
	c.lastAck = 0
	c.clients.used = now
	return seq
}

// Pause stops deliveries until a time. 0, or a time in the past, ends the
// pause.
func (c *Consumer) Pause(until, now int64) {
	if until <= now {
		until = 0
	}
	c.paused = until
}

// Paused returns the end of the pause, or 0 if there is none.
func (c *Consumer) Paused() int64 { return c.paused }

// Close ends the consumer. Waiting requests receive a status with code and
// text, such as `409 Consumer Deleted`. If text is empty, they receive none.
func (c *Consumer) Close(code int, text string, ended bool) {
	if c.closed {
		return
	}
	c.closed = true
	if text != "" {
		c.clients.requests.each(func(r *request) {
			c.port.Tell(&Status{To: r.To, Tag: r.Tag, Code: code, Text: text, Ended: ended, PendingMessages: r.Batch, PendingBytes: r.MaxBytes})
		})
	}
	c.clients.requests = requestList{}
	c.prefetch.forget()
}
