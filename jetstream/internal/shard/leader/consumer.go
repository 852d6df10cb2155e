package leader

import (
	"slices"
	"strconv"
	"time"

	"peregrine/codec"
	"peregrine/internal/base/tracking"
	"peregrine/jetstream/api"
	"peregrine/jetstream/consumer"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/budget"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/base/timers"
	"peregrine/jetstream/internal/state/call"
	"peregrine/jetstream/internal/state/health"
	"peregrine/jetstream/internal/state/output"
	"peregrine/jetstream/store"
	"peregrine/jetstream/stream"
)

// Consumer is a consumer of a stream that this server leads. It implements consumer.Port, which
// executes the decisions of its rules, and stream.Consumer, which tells it of the stream's changes.
type Consumer struct {
	set     *Set
	stream  *Stream
	handle  *directory.Consumer
	asset   *engine.ConsumerAsset
	rules   *consumer.Consumer
	member  *stream.Member
	config  *api.ConsumerConfig
	created time.Time
	timer   timers.Timer
	size    stateSize // at the last recount
	queue   *queueing // nil for most consumers

	processed store.Seq // the client has processed the messages up to this one, by its last flow control response
	pressure  pushPressure
	gaps      uint64 // of the stream's output at the last collect
	ranIn     uint64 // the turn of the last run in scarce memory

	confirmed bool // the rules have confirmed the numbered ack that is being settled

	gone     bool
	scoped   bool // the result of scopesAcks when the rules got their settings
	paced    bool // a mirror or source has reset the consumer, see progress.PaceHeader
	inactive bool // the consumer was unused for too long and must be deleted
	ready    bool // in Stream.ready, or in the backlog of its stream
	warm     bool // in Set.warm
	dirty    bool // in Set.dirty

	settled  []store.Seq // messages to report to the stream after the consumer's operation
	fetch    *fetch      // reads messages from disk; nil if there was nothing to read recently
	activeIn int64       // the last fetches.period in which the consumer was counted as active
	unwatch  func()
	flow     *flowAnswers // nil before the first flow control request, and in a cluster
}

var _ consumer.Port = (*Consumer)(nil)

// ConsumerOf returns the consumer behind a handle, or nil if the consumer has ended.
func ConsumerOf(handle *directory.Consumer) *Consumer {
	if c := handle.State.(*Consumer); !c.gone {
		return c
	}
	return nil
}

// Pull handles a pull request from a client on loop. header and body are borrowed.
func (c *Consumer) Pull(reply string, loop int, header, body []byte) {
	if !c.config.IsPush() && call.LevelTooHigh(header) {
		c.Tell(&consumer.Status{To: reply, Tag: loop, Code: 412, Text: "Required Api Level"})
	} else {
		c.rules.Pull(c.parsePull(reply, loop, body), c.set.now)
	}
	c.afterEvent()
}

// parsePull parses a pull request. body is borrowed.
func (c *Consumer) parsePull(to string, loop int, body []byte) *consumer.Request {
	r, err := api.ParsePull(body)
	loop = c.stream.env.PullLoop(loop, c.stream.handle.Name, c.handle.Name)
	q := &consumer.Request{
		To: to, Tag: loop, Batch: r.Batch, MaxBytes: r.MaxBytes, Expires: r.Expires, NoWait: r.NoWait, Heartbeat: r.Heartbeat,
		Plain: !r.Options, Group: string(r.Group), Pin: string(r.ID), MinPending: r.MinPending, MinAckPending: r.MinAckPending,
		Priority: r.Priority, NoMemory: c.set.shared.Budget.Refused()&budget.Pulls != 0,
	}
	if err != nil {
		q.Bad = err.Error()
	}
	return q
}

var ackKinds = [...]consumer.AckKind{
	api.VerbUnknown: consumer.Unclear, api.VerbAck: consumer.Acked, api.VerbNak: consumer.Naked,
	api.VerbProgress: consumer.Working, api.VerbNext: consumer.AckedNext, api.VerbTerm: consumer.Termed,
}

// Acked has the numbers in the subject of an acknowledgement.
type Acked struct {
	StreamSeq, ConsumerSeq, Deliveries uint64
	Time                               int64
}

// Ack handles an acknowledgement from a client on loop. body is borrowed.
func (c *Consumer) Ack(a Acked, reply string, loop int, body []byte) {
	if c.cannotSettle() {
		return
	}
	said := api.ParseReply(body)
	ack := consumer.Ack{
		Kind: ackKinds[said.Verb], Seq: store.Seq(a.StreamSeq), Delivery: store.DeliverySeq(a.ConsumerSeq), Deliveries: uint32(a.Deliveries),
		Time: a.Time, Delay: int64(said.Delay), To: reply, Tag: loop,
	}
	switch said.Verb {
	case api.VerbNext:
		ack.Next = c.parsePull(reply, loop, said.Rest)
		ack.Tag = ack.Next.Tag
	case api.VerbTerm:
		ack.Reason = string(said.Rest)
	case api.VerbUnknown:
		if report, rest := tracking.ParseReport(body); report != "" {
			c.collect()
			c.rules.Report(report, &ack, rest, c.set.now)
			c.afterEvent()
			return
		}
	}
	c.rules.Ack(&ack, c.set.now)
	if ack.Kind == consumer.Acked && len(c.settled) == 0 && c.dirty && c.ready {
		return // the scheduled run does the rest, once for many acknowledgements
	}
	c.afterEvent()
}

// FlowControl handles the answer to a flow control request. Its header may have the sequence up to
// which the client has processed messages.
func (c *Consumer) FlowControl(subject string, header []byte) {
	processed, _ := strconv.ParseUint(string(codec.HeaderGet(header, "Nats-Last-Stream")), 10, 64)
	if c.cannotSettle() {
		processed = 0
	}
	c.processed = min(store.Seq(processed), c.asset.State.Delivered().Stream)
	c.rules.FlowControl(subject, processed, c.set.now)
	c.afterEvent()
}

// cannotSettle reports whether the stream is a work queue whose store has stopped. An acknowledged message would stay in it
// permanently, so the consumer takes no acknowledgement until a restart.
func (c *Consumer) cannotSettle() bool {
	return c.stream.rules.Messages().Stopped() != nil && c.stream.handle.Config().Retention == api.RetentionWorkQueue
}

// wake lets the consumer deliver in this turn or the next one.
func (c *Consumer) wake() {
	if !c.ready {
		c.ready = true
		c.stream.enqueue(c)
	}
}

// markDirty schedules the consumer's state to be stored at the end of the turn.
func (c *Consumer) markDirty() {
	if !c.dirty {
		c.dirty = true
		c.set.dirty = append(c.set.dirty, c)
	}
}

// afterEvent is called after an event that may have changed the consumer and allowed deliveries.
func (c *Consumer) afterEvent() {
	c.markDirty()
	c.wake()
	c.afterChange()
}

// afterChange reports settled messages to the stream, and arms the consumer's timer.
func (c *Consumer) afterChange() {
	s := c.stream
	if len(c.settled) > 0 {
		defer s.afterChange()
	}
	for len(c.settled) > 0 {
		settled := c.settled
		c.settled = nil
		// The consumer's state is stored during a pause. A crash then would leave acknowledged
		// messages in a work queue.
		s.rules.Messages().Unpaused(func() {
			for _, seq := range settled {
				_ = s.rules.Settled(c.member, seq, c.set.now, &c.set.effects) // the engine reports a stream that has stopped
			}
		})
		s.measure()
		if c.settled == nil {
			c.settled = settled[:0]
			break
		}
	}
	c.recount()
	switch at := c.rules.NextTick(c.set.now); {
	case at == 0:
	case !c.handle.Acks && c.config.IsPush(): // each delivery postpones the heartbeat
		c.set.timers.Move(&c.timer, at, c.set.now)
	default:
		c.set.timers.Arm(&c.timer, at, c.set.now)
	}
}

// run delivers at most budget messages. more means that the consumer has others.
func (c *Consumer) run(budget int) (more bool) {
	c.ready = false
	if c.gone {
		return false
	}
	if s := c.stream; s.recovering {
		s.awaitingRecovery = append(s.awaitingRecovery, c)
		c.ready = true // so it is listed once
		return false
	}
	c.set.warmUp(c)
	c.Resume()
	c.collect()
	c.followFeatureFlags()
	c.rules.Throttle(c.stream.tooManyPending())
	before := c.asset.State.Delivered().Stream
	if more = !(c.strict() && c.cannotStore()) && !throttled(c) && c.rules.Run(c.set.now, budget); more {
		c.wake()
	}
	c.noteLag(before)
	if q := c.queue; q != nil {
		c.markDirty()
		q.sender.proceed()
		q.sender.logLosses()
		q.redrives.proceed()
	}
	c.afterChange()
	return more
}

// Fire implements timers.Owner.
func (c *Consumer) Fire() (more bool) { return c.stream.fireLast(c) }

// Title implements timers.Owner.
func (c *Consumer) Title() string {
	s := c.stream.handle
	return health.Name{Account: s.Account.Name, Stream: s.Name, Consumer: c.handle.Name}.Title()
}

func (c *Consumer) ended() bool { return c.gone }

func (c *Consumer) tick() (more bool) {
	c.collect()
	if at := c.stream.env.ExpiryBacklog.Load(); at != 0 { // a starting server accepts no client until all streams are served
		c.rules.Clients().CountAsUsed(min(at+c.set.offset, c.set.now))
	}
	c.rules.Tick(c.set.now)
	if c.inactive = c.inactive && !c.sendBack("the consumer was inactive"); c.inactive {
		c.delete()
		c.stream.afterChange() // the stream may have removed messages that only this consumer needed
		return false
	}
	c.afterEvent()
	return false
}

// Stored implements stream.Consumer.
func (c *Consumer) Stored(seq store.Seq, now int64) {
	c.rules.Stored(seq, now)
	mayStartLater := c.config.OptStartTime != nil || c.config.OptStartSeq > uint64(seq)
	if mayStartLater && c.stream.rules.Config().Retention == api.RetentionInterest && !c.rules.Needs(seq) {
		c.Settled(seq) // the stream has stored the message for this consumer
	}
	c.wakeIfUsed()
}

// wakeIfUsed is wake after a change of the stream. A consumer that waits for a client has nothing to do.
func (c *Consumer) wakeIfUsed() {
	if !c.ready && (len(c.settled) > 0 || !c.rules.AwaitsClient()) {
		c.wake()
	}
}

// Suspend lets the stream stop its reports, see consumer.Consumer.Suspend.
func (c *Consumer) Suspend(reports uint64) (below store.Seq, ok bool) {
	if c.ready {
		return 0, false
	}
	return c.rules.Suspend(reports)
}

// Wake ends a suspension with the next run.
func (c *Consumer) Wake() { c.wake() }

// Resume implements consumer.Resumer.
func (c *Consumer) Resume() {
	if c.member != nil {
		c.stream.rules.Resume(c.member)
	}
}

// Removed implements stream.Consumer.
func (c *Consumer) Removed(seq store.Seq, now int64) { c.RemovedOn("", seq, now) }

// RemovedOn is Removed with the subject of the message.
func (c *Consumer) RemovedOn(subject string, seq store.Seq, now int64) {
	c.rules.RemovedOn(subject, seq, now)
	c.markDirty()
	if c.queue != nil && seq <= c.asset.State.Delivered().Stream { // a dead letter may be lost
		c.wake()
	}
	c.wakeIfUsed()
}

// Purged implements stream.Consumer.
func (c *Consumer) Purged(now int64) {
	c.rules.Purged(now)
	c.markDirty()
	c.wake()
}

// Passed implements stream.Consumer.
func (c *Consumer) Passed(below store.Seq, now int64) {
	c.rules.Passed(below, now)
	c.markDirty()
}

// Oldest implements stream.Consumer.
func (c *Consumer) Oldest() store.Seq { return c.rules.Oldest() }

// Needs implements stream.Consumer.
func (c *Consumer) Needs(seq store.Seq) bool { return c.rules.Needs(seq) }

// Deliver implements consumer.Port.
func (c *Consumer) Deliver(d *consumer.Delivery) {
	c.markDirty()
	s := c.stream
	m := d.Message
	buf := append(c.set.scratch.Take(), d.To...)
	out := port.Outgoing{Namespace: s.handle.Account.Namespace, To: buf, Subject: m.Subject, Reply: d.Ack, Header: m.Header,
		Payload: m.Payload}
	out.Sender = senderOf(c)
	out.Tracker = d.Tracker
	if d.HeadersOnly {
		from := len(buf)
		buf = api.AppendMsgSize(buf, out.Header, len(m.Payload))
		out.Header, out.Payload = buf[from:], nil
	}
	if d.Pinned {
		from := len(buf)
		buf = api.AppendPinID(buf, out.Header, d.Pin)
		out.Header = buf[from:]
	}
	s.out.AddAfter(c.deliveryMark(), d.Tag, &out)
	c.owe(d.To, d.Tag)
	c.set.scratch.Return(buf)
}

// owe records a pull request that needs a status if the leadership ends before the newest output is sent.
func (c *Consumer) owe(to string, loop int) {
	switch s := c.stream; {
	case s.told != nil:
		s.told[to] = true
	case s.activity != nil && !c.config.IsPush():
		s.out.Owe(output.Waiter{To: to, Loop: loop})
	}
}

// commit stores the consumer's changes.
func (c *Consumer) commit() error {
	c.recount()
	if a := c.stream.activity; a != nil {
		delivery, ack := c.rules.Activity()
		a.KeepActivity(c.asset, delivery, ack)
	}
	return c.rules.Commit()
}

func (c *Consumer) deliveryMark() output.Mark {
	s := c.stream
	if c.strict() {
		return output.WholeTurn
	}
	return s.journal.DeliveryMark(!c.handle.Acks && s.rules.Config().Retention == api.RetentionLimits)
}

// Tell implements consumer.Port. A status confirms no change, so it waits like a delivery.
func (c *Consumer) Tell(t *consumer.Status) {
	s := c.stream
	buf := appendStatus(c.set.scratch.Take(), t)
	if t.Placed && servesMirror(c.config) {
		buf = describeOrigin(buf[:0], slices.Clone(buf), s)
	}
	to, reply := len(buf), len(buf)+len(t.To)
	buf = append(append(buf, t.To...), t.Reply...)
	out := port.Outgoing{Namespace: s.handle.Account.Namespace, To: buf[to:reply], Header: buf[:to]}
	if t.Reply != "" {
		out.Reply = buf[reply:]
		expectFlow(c, t.Reply)
	}
	s.out.AddAfter(c.deliveryMark(), t.Tag, &out)
	c.owe(t.To, t.Tag)
	c.set.scratch.Return(buf)
}

// appendStatus appends the header block of a status message.
func appendStatus(dst []byte, t *consumer.Status) []byte {
	if t.Placed {
		return api.AppendHeartbeat(dst, uint64(t.Last.Delivery), uint64(t.Last.Stream), []byte(t.Stalled))
	}
	dst = codec.AppendHeaderStatus(dst, t.Code, t.Text)
	if t.Ended {
		dst = codec.AppendHeaderLine(dst, "Nats-Pending-Messages", strconv.Itoa(t.PendingMessages))
		dst = codec.AppendHeaderLine(dst, "Nats-Pending-Bytes", strconv.Itoa(t.PendingBytes))
	}
	return codec.AppendHeaderEnd(dst)
}

// Confirm implements consumer.Port. If the consumer has stopped, it has not stored the
// acknowledgement, so the client receives no confirmation.
func (c *Consumer) Confirm(to string, loop int) {
	if c.asset.State.Stopped() != nil {
		return
	}
	c.markDirty()
	if loop == byResult {
		c.confirmed = true
		return
	}
	subject := append(c.set.scratch.Take(), to...)
	c.stream.out.Answer(loop, c.stream.handle.Account.Namespace, subject, nil)
	c.set.scratch.Return(subject)
}

// Settled implements consumer.Port.
func (c *Consumer) Settled(seq store.Seq) {
	if c.RemovesSettled() {
		c.settled = append(c.settled, seq)
	}
}

// Listening implements consumer.Port.
func (c *Consumer) Listening(subject string) bool {
	return c.set.interest.listening(c.set.turn, c.stream.handle.Account, subject)
}

// NewID implements consumer.Port.
func (c *Consumer) NewID() string { return c.stream.env.NewID() }
