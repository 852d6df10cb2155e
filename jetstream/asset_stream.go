package jetstream

import (
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/consumer"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/origin"
	"peregrine/jetstream/stream"
)

// streamAsset is a stream on its shard.
type streamAsset struct {
	handle  *Stream
	shard   *shard
	engine  *engine.StreamAsset
	core    *stream.Stream
	created time.Time
	memory  bool
	gone    bool
	acks    string // see ackHead

	consumers map[string]*consumerAsset
	lost      []*lostConsumer
	common    *consumer.Config                 // settings of the newest consumer
	visible   []*consumerAsset                 // see listed; nil after a change
	origins   map[string]*originLink           // by index name, like the next two
	places    map[string]*engine.ConsumerAsset // stored positions of sources
	traced    map[string]origin.Position       // positions found in the headers of later messages, after a restart
	used      uint64                           // bytes that this stream adds to the account's usage
	silent    int64                            // refused messages are not logged before this time
	resident  int64                            // bytes that this stream adds to budget.held
	pause     pausing
	timer
}

// publish stores a message and answers its publisher.
func (a *streamAsset) publish(i *item) {
	s := a.shard
	subject, reply, header, payload := i.parts()
	m := stream.Message{Subject: subject, Reply: reply, Header: header, Payload: payload, Trial: i.trial}
	if i.traced != nil {
		m.Decision = new(stream.Decision)
	}
	ack, answer := a.core.Publish(&m, s.now, &s.effects)
	if done := i.traced; done != nil {
		what := traced(&m, &ack)
		s.after(func() { done(what) })
	}
	if ack.Error != nil {
		a.reportRefused(ack.Error)
	} else if !a.memory {
		s.waits()
	}
	a.effects(int(i.loop)) // republished messages leave before the answer
	if len(reply) > 0 && answer != stream.AnswerNone {
		o := s.box(int(i.loop))
		from := o.begin()
		if answer == stream.AnswerAck {
			if ack.Error == nil {
				o.room = ack.AppendAfter(append(o.room, a.ackHead()...))
			} else {
				ack.Stream, ack.Domain = a.handle.name, s.js.options.Domain
				o.room = api.AppendPubAck(o.room, &ack)
			}
		}
		o.answer(a.handle.acc.place, reply, o.end(from))
	}
	a.after(int(i.loop))
}

// ackHead returns the beginning of the stream's acknowledgements.
func (a *streamAsset) ackHead() string {
	if a.acks == "" {
		a.acks = api.PubAckHead(a.handle.name, a.shard.js.options.Domain)
	}
	return a.acks
}

// effects publishes the messages that result from an operation of the stream.
func (a *streamAsset) effects(loop int) {
	e := &a.shard.effects
	if len(e.Publishes)+len(e.Abandoned)+len(e.Suppressed) == 0 {
		return
	}
	o := a.shard.box(loop)
	for _, p := range e.Publishes {
		o.add(Outgoing{Place: a.handle.acc.place, To: p.Subject, Header: p.Header, Payload: p.Payload})
	}
	for _, b := range e.Abandoned {
		a.adviseAbandoned(b)
	}
	if len(e.Suppressed) > 0 {
		a.reportSuppressed(e.Suppressed)
	}
	e.Reset()
}

// after updates everything outside the stream that depends on its last
// operation.
func (a *streamAsset) after(loop int) {
	a.effects(loop)
	a.account()
	if !a.gone {
		a.shard.arm(a.core.NextTick(), a)
	}
}

// account updates the account's usage.
func (a *streamAsset) account() {
	_, held := a.core.Messages().Held()
	if held == a.used {
		return
	}
	a.holds(held)
}

// holds sets the number of bytes that this stream adds to the account's usage.
func (a *streamAsset) holds(bytes uint64) {
	acc, js, n := a.handle.acc, a.shard.js, int64(bytes-a.used)
	if a.memory {
		acc.memory.Add(n)
		js.memory.Add(n)
		a.weigh(bytes)
	} else {
		acc.storage.Add(n)
		js.storage.Add(n)
	}
	a.used = bytes
}

// tick implements ticker.
func (a *streamAsset) tick() (more bool) {
	more, err := a.core.Tick(a.shard.now, &a.shard.effects)
	if !a.memory {
		a.shard.waits()
	}
	a.after(0)
	if more = more && err == nil; more {
		a.shard.arm(a.shard.now, a)
	}
	return more
}

// filtersOf returns the filter subjects of a consumer. An empty list means all
// subjects.
func filtersOf(c *api.ConsumerConfig) []string {
	if c.FilterSubject != "" {
		return []string{c.FilterSubject}
	}
	return c.FilterSubjects
}
