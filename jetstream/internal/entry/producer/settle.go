package producer

import (
	"slices"
	"strconv"

	"peregrine/codec"
	"peregrine/internal/base/receipt"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/transport/wire"
)

// A refusal is the reason for which a producer does not send a message.
type refusal struct {
	text     string
	overload bool // the publisher gets error 10167 instead of "no responders"
}

var (
	leaderless = &refusal{text: "the stream has no leader"}
	deleted    = &refusal{text: "the stream was deleted"}
	stopping   = &refusal{text: "the server stops"}
	stalled    = &refusal{text: "the stream is stalled or overloaded", overload: true}
	overflow   = &refusal{text: "the queue of the stream is full", overload: true}
)

// answers collects the messages for the publishers of one batch.
type answers struct {
	*producer
	out port.Batch // nil before the first message
}

func (a *answers) batch() port.Batch {
	if a.out == nil {
		a.out = a.set.Env.Core.Batch()
	}
	return a.out
}

// add passes a result to the publisher and the observer of a message.
func (a *answers) add(c *cursor, r wire.Result) {
	namespace := a.account.Namespace
	d := r.Details
	if d == nil {
		d = &noDetails
	}
	if len(c.Reply) > 0 {
		for _, earlier := range d.Earlier {
			a.batch().Answer(namespace, c.Reply, earlier)
		}
		switch {
		case r.Answer == wire.PlainAck:
			a.scratch = append(strconv.AppendUint(append(a.scratch[:0], a.ackHead...), r.Seq, 10), '}')
			a.batch().Answer(namespace, c.Reply, a.scratch)
		case r.Answer == wire.BodyAnswer:
			a.batch().Answer(namespace, c.Reply, d.Body)
		case r.Answer == wire.NoResponders && !c.Is(wire.NoStatus) && a.hearsRefusal(&c.Message):
			a.batch().Add(port.Outgoing{Namespace: namespace, To: c.Reply, Header: codec.AppendNoResponders(nil, c.Subject)})
		}
	}
	if traced := c.observer.traced; traced != nil {
		traced(port.Traced{Subject: d.Subject, Nobody: d.Nobody, Error: d.TraceError})
	}
	switch share := c.observer.share; {
	case share == nil:
	case r.Outcome == wire.Done || r.Outcome == wire.Buffered:
		share.Settle(receipt.Stored, "")
	case r.Outcome == wire.Refused:
		share.Settle(receipt.Refused, d.Reason)
	default:
		share.Settle(receipt.Failed, d.Reason)
	}
}

var noDetails wire.Details

// hearsRefusal is false if the reply subject of a message is meant for other receivers.
func (p *producer) hearsRefusal(m *wire.Message) bool {
	return m.Is(wire.ForConsumer) || !leader.RefusesSilently(p.assigned.Load().Config, m.Reply)
}

// finish delivers the answers, and frees their batch.
func (a *answers) finish(b *batch) {
	if a.out != nil {
		loop := b.loop
		if cfg := a.assigned.Load().Config; cfg.Republish != nil { // behind the copies of a local leader
			loop = a.set.Env.LoopOf(cfg.Name)
		}
		a.out.Send(loop, func() {})
	}
	b.free()
}

// settle answers the publishers of a batch from its results.
func (p *producer) settle(b *batch, results []byte, from peers.ServerID) {
	a := answers{producer: p}
	reader := wire.ResultReader{Bytes: results}
	last := uint64(0)
	for c := b.read(); b.publishes+b.awaited > 0 && c.next(); {
		r := reader.Next()
		last = max(last, r.Seq)
		if r.Outcome == wire.Buffered || (len(p.openBatches) > 0 && len(c.Header) > 0) {
			p.noteOpenBatches(&c.Message, r.Outcome == wire.Buffered)
		}
		// The leader does not know why a batch has expired.
		if b.expired == stalled && r.Outcome == wire.Unserved && !c.Is(wire.ForConsumer) && p.hearsRefusal(&c.Message) {
			r.Answer = wire.BodyAnswer
			r.Details = p.describe(stalled)
		}
		a.add(&c, r)
	}
	if last != 0 && a.out != nil && from != p.set.View.Self() {
		p.set.Stored(p.account.Name, p.assigned.Load().Name(), last)
	}
	a.finish(b)
}

// abandon drops the numbered batches. The stream may have stored them, so their publishers get no answer.
func (p *producer) abandon() {
	const reason = "the outcome is unknown, because the stream or this server has stopped"
	unknown := wire.Result{Details: &wire.Details{Reason: reason, TraceError: reason}}
	publishes := 0
	for p.numbered > 0 {
		b := p.pop()
		publishes += b.publishes
		a := answers{producer: p}
		for c := b.read(); c.next(); {
			a.add(&c, unknown)
		}
		a.finish(b)
	}
	if publishes > 0 {
		p.set.Env.Log.Noticef("JetStream stream '%s > %s' may lack %d publishes of this server, which get no answer: %s",
			p.account.Name, p.assigned.Load().Name(), publishes, reason)
	}
	p.dropOpenBatches(func(*bufferedBatch) bool { return true })
}

// describe returns the details of a refusal. Only a refusal for overload has a body.
func (p *producer) describe(why *refusal) *wire.Details {
	details := &wire.Details{Reason: why.text, TraceError: why.text}
	if why.overload {
		ack := api.PubAck{Error: api.ErrStreamTooManyRequests.Err(), Stream: p.assigned.Load().Name(), Domain: p.set.Env.Domain}
		details.Body = api.AppendPubAck(nil, &ack)
	}
	return details
}

// refuse answers the publishers of a batch without a number (I3), which is not in the queue.
func (p *producer) refuse(b *batch, why *refusal) {
	name := p.assigned.Load().Name()
	details := p.describe(why)
	a := answers{producer: p}
	for c := b.read(); c.next(); {
		r := wire.Result{Outcome: wire.Unserved, Answer: wire.NoResponders, Details: details}
		switch {
		case c.Is(wire.ForConsumer):
		case why == deleted:
			r.Outcome = wire.Refused
		case !c.Is(wire.Awaited), c.Is(wire.NoStatus) && !why.overload:
			p.set.Env.Dropped(p.account.Name, name, why.text)
		case why.overload && p.hearsRefusal(&c.Message):
			r.Answer = wire.BodyAnswer
		}
		a.add(&c, r)
	}
	a.finish(b)
}

// refuseOne refuses a message for which the queue has no room. It needs no lock.
func (p *producer) refuseOne(m *wire.Message, o observer, loop int) {
	b := newBatch(loop)
	b.add(&wire.Message{Flags: m.Flags, Subject: m.Subject, Reply: m.Reply}, o)
	p.refuse(b, overflow)
}

// refuseAll refuses the batches without a number.
func (p *producer) refuseAll(why *refusal) {
	for _, b := range p.queue[p.numbered:] {
		p.count(b, -1)
		p.refuse(b, why)
	}
	p.queue = slices.Delete(p.queue, p.numbered, len(p.queue))
}

// refuseAwaited refuses the unnumbered messages whose publishers can be notified. The others would be lost, so they stay.
func (p *producer) refuseAwaited(why *refusal) {
	kept := slices.DeleteFunc(p.queue[p.numbered:], func(b *batch) bool {
		if b.awaited == 0 {
			return false
		}
		p.count(b, -1)
		if b.awaited == b.messages {
			p.refuse(b, why)
			return true
		}
		p.refuse(b.takeAwaited(), why)
		p.count(b, 1)
		return false
	})
	p.queue = p.queue[:p.numbered+len(kept)]
}

// keepsPart is refuseAwaited for a new batch, all of which is refused if the queues are full. It returns false if nothing is left.
func (p *producer) keepsPart(b *batch, why *refusal) bool {
	c := p.set.Credit()
	if b.awaited == b.messages || p.queued.Load() >= c.Queue || p.set.queued.Load() >= c.Queues/2 || p.leaving.Load() {
		p.refuse(b, why)
		return false
	}
	if b.awaited > 0 {
		p.refuse(b.takeAwaited(), why)
	}
	return true
}
