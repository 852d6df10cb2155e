package delivery

import (
	"math"

	"peregrine/codec"
	"peregrine/loop"
)

// A message for very many subscribers is delivered in parts, each in a turn of its own, so
// that other clients of the loop get their turns in between. Its publisher is not read until
// the last part is queued. No subscriber gets the message before that (see loop.Loop.Part).
// Streams, links, imports and queue groups get the message last, because some of them pass it on at once.
const (
	// partsMin is the number of subscribers above which a message is delivered in parts.
	// For fewer ones, a turn takes less than a millisecond.
	partsMin = 1024
	// partMax is the largest number of subscribers in a part. A part also ends when its turn
	// has no time left.
	partMax = 512
	// partMin is the number of subscribers between two clock checks.
	partMin = 4 * fetchEach
)

// partedMessage is a message, or a run of them, that is delivered in parts.
type partedMessage struct {
	from    *Client
	account *Account
	bytes   *loop.Shared // contains the frames
	frame   codec.Frame
	run     Run // its first message has the frame above
	once    once
	to      []*Subscription
	others  Receivers // those of to that are not clients, up to next
	groups  bool      // the subject had queue groups
	next    int       // the first subscriber that has not got it yet
	reached bool      // a subscriber has taken it
}

// partQueue contains the messages that are delivered in parts. The dispatcher owns it.
type partQueue struct {
	queue []*partedMessage // in the order in which they will be delivered; the first one has begun
	spare *partedMessage
	next  func()      // Dispatcher.nextPart
	part  func() bool // Dispatcher.deliverPart
}

// wide reports whether m, whose frame is at the start of in, is delivered in parts, and how many of the next frames go with
// it. r has more than partsMin plain receivers. plain is the result of Client.repeatable.
func (d *Dispatcher) wide(m *Message, r *Receivers, in []byte, plain bool) (repeats int, wide bool) {
	if in == nil || m.Tail == nil || m.Trace != nil || d.Trace || m.Frame != &d.Frame || d.partsAreFull(r) {
		return 0, false
	}
	if plain && len(in) > m.length() {
		// Other consecutive messages cost less if they are delivered together, see series.
		if !m.repeatsOnce(in) || !onlyClients(r) {
			return 0, false
		}
		repeats = d.repeats(m, r, in)
		return repeats, repeats > 0
	}
	clients := 0
	for _, sub := range r.Plain {
		if sub.Client == nil {
			continue
		}
		if clients++; clients > partsMin {
			return 0, true
		}
	}
	return 0, false
}

// publishInParts delivers m, and the next frames of in that repeat its control line, in later
// turns. The publisher is held until then.
func (c *Client) publishInParts(m *Message, r *Receivers, in []byte, repeats int) {
	d := c.Dispatcher
	q := &d.parts
	p := q.spare
	q.spare = nil
	if p == nil {
		p = new(partedMessage)
	}
	n := m.length()
	p.from = c
	p.account = c.Account
	p.to = r.Plain
	p.groups = len(r.Groups) > 0
	if r == &d.scratch {
		p.to = append([]*Subscription(nil), r.Plain...)
	}
	if p.bytes = m.shared; p.bytes != nil {
		p.bytes.Retain()
		p.frame = *m.Frame
	} else {
		p.bytes = loop.NewShared((repeats + 1) * n)
		copy(p.bytes.Bytes(), in)
		parser := codec.Parser{MaxControlLine: math.MaxInt32, MaxPayload: -1, HeadersOK: true, Side: codec.ServerSide}
		if used, err := parser.Next(p.bytes.Bytes(), &p.frame); used != n || err != nil {
			panic("delivery: a frame changed its length")
		}
	}
	p.run.first = Message{Frame: &p.frame, From: m.From, answer: m.answer, noStatus: m.noStatus}
	if len(p.frame.Tail) >= lendMin {
		p.run.first.shared = p.bytes
	}
	p.run.bytes, p.run.frames, p.run.frame, p.run.fan = p.bytes.Bytes(), repeats+1, n, len(p.to)
	c.Hold()
	if q.queue = append(q.queue, p); len(q.queue) > 1 {
		return
	}
	if q.next == nil {
		q.next = d.nextPart
		q.part = d.deliverPart
	}
	d.Loop.AfterMail(q.next)
}

// nextPart delivers the next part of the first message in the queue.
func (d *Dispatcher) nextPart() {
	q := &d.parts
	p := q.queue[0]
	if d.Loop.Part(p.from.Conn, q.part) {
		d.Loop.Later(q.next)
		return
	}
	n := copy(q.queue, q.queue[1:])
	q.queue[n] = nil
	q.queue = q.queue[:n]
	p.end()
	q.spare = p
	if len(q.queue) > 0 {
		d.Loop.AfterMail(q.next)
	}
}

// deliverPart queues the message for some subscribers. It returns false if all have it already.
func (d *Dispatcher) deliverPart() (more bool) {
	p := d.parts.queue[0]
	if p.next == len(p.to) {
		d.deliverToOthers(p)
		return false // passing the output on takes a turn of its own
	}
	d.once = p.once
	d.fan = len(p.to)
	m := &p.run.first
	for n := 0; p.next < len(p.to) && n < partMax && (n == 0 || n%partMin > 0 || !d.Loop.Spent()); n++ {
		sub := p.to[p.next]
		d.fetch(p.to, p.next)
		p.next++
		if sub.Client == nil {
			p.others.Plain = append(p.others.Plain, sub)
		} else if p.run.frames > 1 {
			d.deliverRun(&p.run, sub)
		} else if d.deliver(m, sub) {
			p.reached = true
		}
	}
	p.once = d.once
	d.once = once{}
	d.fan = 0
	d.flushTally(p.account)
	return true
}

// deliverToOthers delivers the message to its queue groups and to the receivers that are not clients. A run has none.
func (d *Dispatcher) deliverToOthers(p *partedMessage) {
	if p.groups { // the first result may have been in d.scratch
		p.others.Groups = d.cache.MatchInto(p.account.Interest, p.frame.Subject, &d.scratch).Groups
	}
	if len(p.others.Plain)+len(p.others.Groups) > 0 {
		p.reached = d.deliverAll(&p.run.first, &p.others) || p.reached
		d.flushTally(p.account)
	}
}

// end releases the memory of the message and resumes reading from its publisher.
func (p *partedMessage) end() {
	c := p.from
	if !p.reached && len(p.frame.Reply) > 0 && c.NoResponders {
		c.noResponders(&p.frame)
	}
	p.once.end()
	p.run.end()
	p.bytes.Release()
	clear(p.others.Plain)
	*p = partedMessage{run: Run{head: p.run.head[:0], lead: p.run.lead[:0]}, others: Receivers{Plain: p.others.Plain[:0]}}
	c.Release()
}
