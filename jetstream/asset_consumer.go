package jetstream

import (
	"strconv"
	"time"

	"peregrine/codec"
	"peregrine/jetstream/api"
	"peregrine/jetstream/consumer"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/store"
	"peregrine/jetstream/stream"
)

// consumerAsset is a consumer on the shard of its stream. It implements
// consumer.Port, which executes the consumer's decisions.
type consumerAsset struct {
	handle  *Consumer
	stream  *streamAsset
	engine  *engine.ConsumerAsset
	core    *consumer.Consumer
	member  *stream.Member
	config  *api.ConsumerConfig
	created time.Time
	gone    bool
	timer

	ready   bool        // it is in shard.ready
	warm    bool        // in shard.warm
	touched bool        // it is in shard.touched
	settled []store.Seq // messages to report to the stream after the consumer's turn
	heard   hearing
	fetch   *fetch // reads messages from disk; nil if there was nothing to read lately
	unwatch func()
	ended   bool // it was unused for too long and must be deleted
}

// Stored, Oldest, Removed, Purged, Passed and Needs implement stream.Consumer.

func (c *consumerAsset) Stored(seq store.Seq, now int64) { c.core.Stored(seq, now); c.wake() }
func (c *consumerAsset) Oldest() store.Seq               { return c.core.Oldest() }
func (c *consumerAsset) Removed(seq store.Seq, now int64) {
	c.core.Removed(seq, now)
	c.changed()
	c.wake()
}
func (c *consumerAsset) Purged(now int64) {
	c.core.Purged(now)
	c.changed()
	c.wake()
}
func (c *consumerAsset) Passed(below store.Seq, now int64) {
	c.core.Passed(below, now)
	c.changed()
}
func (c *consumerAsset) Needs(seq store.Seq) bool { return c.core.Needs(seq) }

// wake lets the consumer run in this turn or the next one.
func (c *consumerAsset) wake() {
	if !c.ready {
		c.ready = true
		c.stream.shard.ready = append(c.stream.shard.ready, c)
	}
}

// changed marks the consumer's state for storing at the end of the turn.
func (c *consumerAsset) changed() {
	if !c.touched {
		c.touched = true
		c.stream.shard.touched = append(c.stream.shard.touched, c)
	}
}

// take handles an item for the consumer.
func (c *consumerAsset) take(i *item) {
	s := c.stream.shard
	subject, reply, header, body := i.parts()
	switch i.kind {
	case itemNext:
		c.pull(i, string(reply), header, body)
	case itemAck:
		c.ack(subject, string(reply), int(i.loop), body)
	case itemFlow:
		c.core.FlowControl(string(subject), lastStreamOf(header), s.now)
	}
	c.changed()
	c.wake()
	c.after()
}

// lastStreamOf returns the sequence up to which a client has processed messages, from
// its answer to flow control. It returns 0 if the answer does not contain it.
func lastStreamOf(header []byte) uint64 {
	n, _ := strconv.ParseUint(string(codec.HeaderGet(header, "Nats-Last-Stream")), 10, 64)
	return n
}

// request parses a pull request. body is borrowed.
func request(to string, loop int, body []byte) *consumer.Request {
	r, err := api.ParsePull(body)
	q := &consumer.Request{
		To: to, Tag: loop, Batch: r.Batch, MaxBytes: r.MaxBytes, Expires: r.Expires, NoWait: r.NoWait, Heartbeat: r.Heartbeat,
		Plain: !r.Options, Group: string(r.Group), Pin: string(r.ID), MinPending: r.MinPending, MinAckPending: r.MinAckPending,
		Priority: r.Priority,
	}
	if err != nil {
		q.Bad = err.Error()
	}
	return q
}

// pull handles a pull request.
func (c *consumerAsset) pull(i *item, to string, header, body []byte) {
	if !c.config.IsPush() && levelTooHigh(header) {
		c.Tell(&consumer.Status{To: to, Tag: int(i.loop), Code: 412, Text: "Required Api Level"})
		return
	}
	c.core.Pull(request(to, int(i.loop), body), c.stream.shard.now)
}

var ackKinds = [...]consumer.AckKind{
	api.VerbUnknown: consumer.Unclear, api.VerbAck: consumer.Acked, api.VerbNak: consumer.Naked,
	api.VerbProgress: consumer.Working, api.VerbNext: consumer.AckedNext, api.VerbTerm: consumer.Termed,
}

// ack handles an acknowledgement. numbers are those of appendAckNumbers.
func (c *consumerAsset) ack(numbers []byte, reply string, loop int, body []byte) {
	a := ackNumbers(numbers)
	said := api.ParseReply(body)
	ack := consumer.Ack{
		Kind: ackKinds[said.Verb], Seq: store.Seq(a.StreamSeq), Delivery: store.DeliverySeq(a.ConsumerSeq), Deliveries: uint32(a.Deliveries),
		Delay: int64(said.Delay), To: reply, Tag: loop,
	}
	switch said.Verb {
	case api.VerbNext:
		ack.Next = request(reply, loop, said.Rest)
	case api.VerbTerm:
		ack.Reason = string(said.Rest)
	}
	c.core.Ack(&ack, c.stream.shard.now)
}

// after reports settled messages to the stream, and arms the consumer's timer.
func (c *consumerAsset) after() {
	a := c.stream
	if len(c.settled) > 0 {
		defer a.after(0)
	}
	for len(c.settled) > 0 {
		settled := c.settled
		c.settled = nil
		// The consumer's state is stored during a pause. A crash then would leave acknowledged
		// messages in a work queue.
		a.core.Messages().Unpaused(func() {
			for _, seq := range settled {
				// If the stream has stopped, Failed reports that.
				_ = a.core.Settled(c.member, seq, a.shard.now, &a.shard.effects)
			}
		})
		a.account()
		if c.settled == nil {
			c.settled = settled[:0]
			break
		}
	}
	if at := c.core.NextTick(a.shard.now); at != 0 {
		a.shard.arm(at, c)
	}
}

// tick implements ticker.
func (c *consumerAsset) tick() (more bool) {
	c.core.Tick(c.stream.shard.now)
	if c.ended {
		c.delete()
		c.stream.after(0) // the stream may have messages that only this consumer needed
		return false
	}
	c.changed()
	c.wake()
	c.after()
	return false
}

// Deliver implements consumer.Port.
func (c *consumerAsset) Deliver(d *consumer.Delivery) {
	c.changed()
	o := c.stream.shard.box(d.Tag)
	m := d.Message
	out := Outgoing{
		Place: c.stream.handle.acc.place, To: o.text(d.To), Subject: m.Subject, Reply: d.Ack,
		Header: m.Header, Payload: m.Payload,
	}
	if d.HeadersOnly {
		from := o.begin()
		o.room = api.AppendMsgSize(o.room, out.Header, len(m.Payload))
		out.Header, out.Payload = o.end(from), nil
	}
	if d.Pinned {
		from := o.begin()
		o.room = api.AppendPinID(o.room, out.Header, d.Pin)
		out.Header = o.end(from)
	}
	o.add(out)
}

// Tell implements consumer.Port.
func (c *consumerAsset) Tell(t *consumer.Status) {
	o := c.stream.shard.box(t.Tag)
	from := o.begin()
	o.room = appendStatus(o.room, t)
	header := o.end(from)
	out := Outgoing{Place: c.stream.handle.acc.place, To: o.text(t.To), Header: header}
	if t.Reply != "" {
		out.Reply = o.text(t.Reply)
	}
	o.add(out)
}

// appendStatus appends the header block of a status message.
func appendStatus(dst []byte, t *consumer.Status) []byte {
	if t.Placed {
		return api.AppendHeartbeat(dst, uint64(t.Last.Delivery), uint64(t.Last.Stream), []byte(t.Stalled))
	}
	dst = codec.AppendHeaderStatus(dst, t.Code, t.Text)
	if t.Ended {
		dst = codec.AppendHeaderLine(dst, "Nats-Pending-Messages", strconv.Itoa(t.RestMessages))
		dst = codec.AppendHeaderLine(dst, "Nats-Pending-Bytes", strconv.Itoa(t.RestSize))
	}
	return codec.AppendHeaderEnd(dst)
}

// Confirm implements consumer.Port. If the consumer has stopped, it has not stored
// the acknowledgement, so the client receives no confirmation.
func (c *consumerAsset) Confirm(to string, tag int) {
	if c.engine.State.Stopped() != nil {
		return
	}
	c.changed()
	o := c.stream.shard.box(tag)
	o.add(Outgoing{Place: c.stream.handle.acc.place, To: o.text(to)})
	if !c.stream.memory {
		c.stream.shard.waits()
	}
}

// Settled implements consumer.Port.
func (c *consumerAsset) Settled(seq store.Seq) {
	if c.stream.handle.config.Load().Retention != api.RetentionLimits {
		c.settled = append(c.settled, seq)
	}
}

// Listening implements consumer.Port.
func (c *consumerAsset) Listening(subject string) bool {
	turn := c.stream.shard.turn
	if c.heard.turn != turn || c.heard.subject != subject {
		c.heard = hearing{turn, subject, c.stream.handle.acc.place.Listening(subject)}
	}
	return c.heard.listening
}

// hearing is whether somebody listened on a subject in a turn of the shard: many messages
// of a turn go to the same one.
type hearing struct {
	turn      uint64
	subject   string
	listening bool
}

// NewID implements consumer.Port.
func (c *consumerAsset) NewID() string { return c.stream.shard.js.newID() }
