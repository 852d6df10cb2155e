package node

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"peregrine/internal/base/step"
	"peregrine/internal/base/tracking"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream"
)

// A Message travels between a client and the server. Nobody changes its bytes.
type Message struct {
	To      string // selects the subscriptions
	Subject string // the subject that the receiver sees; "": To
	Reply   string
	Header  []byte
	Payload []byte
	Retried bool // the server resends the message after a refusal
	after   peers.Position
	system  bool  // it travels in the system account
	line    *Line // the last one that it has crossed
	Sent    int64 // time at which JetStream has released the message
	From    int   // index of the node that has released it
	// Dispatched is the time at which an event loop of that node has passed the message on. A stalled loop delays it.
	Dispatched int64
	// Late means that this node may have been behind its cluster: it was cut off, paused or slow.
	Late bool
}

// core is the model of the messaging core. It implements jetstream.Core.
type core struct {
	jetstream.CoreDefaults
	process    *process
	js         *jetstream.JetStream
	account    *account
	loops      []*loop
	heldRoutes map[*end]bool // not read until Room
	rooms      int           // number of calls of Room
}

// loop is an event loop. In a turn it delivers the batches of JetStream, and then reads from its clients.
type loop struct {
	index      int
	mailbox    []*batch
	conns      []*Conn
	ready      bool
	unfinished bool // JetStream has taken messages of a route, so the next turn calls EndTurn
}

func newCore(p *process) *core {
	c := &core{process: p, heldRoutes: map[*end]bool{}}
	c.account = &account{routes: &routes{core: c}}
	for i := range p.node.settings.Loops {
		l := &loop{index: i}
		c.loops = append(c.loops, l)
		p.actors.Add(step.Actor{
			Name: fmt.Sprintf("loop %d", i),
			Due:  func() int64 { return step.If(l.ready) },
			Step: func(int64) { c.turn(l) },
		})
	}
	return c
}

// connections returns a copy of the list of all connections.
func (c *core) connections() (all []*Conn) {
	for _, l := range c.loops {
		all = append(all, l.conns...)
	}
	return all
}

// Loops implements jetstream.Core.
func (c *core) Loops() int { return len(c.loops) }

// Room implements jetstream.Core.
func (c *core) Room() {
	c.rooms++
	clear(c.heldRoutes)
	for _, e := range c.account.leaves {
		e.held = false
	}
	for _, conn := range c.connections() {
		if conn.held {
			conn.held, conn.loop.ready = false, true
		}
	}
}

func (c *core) turn(l *loop) {
	mailbox := l.mailbox
	took := l.unfinished
	l.mailbox = nil
	l.ready = false
	l.unfinished = false
	for _, b := range mailbox {
		for i := range b.messages {
			b.messages[i].Dispatched = c.process.node.s.Now()
			b.trackers[i].Deliver(func() bool {
				reached := c.deliver(l, &b.messages[i], source{})
				took = took || reached
				return reached
			})
		}
		b.done()
	}
	for _, conn := range slices.Clone(l.conns) {
		took = c.read(conn) || took
	}
	if took {
		c.js.EndTurn(l.index)
	}
}

// read handles what a client has sent. It reports whether there was anything.
func (c *core) read(conn *Conn) bool {
	if conn.held || conn.holds > 0 || len(conn.unread) == 0 {
		return false
	}
	messages := conn.unread
	conn.unread = nil
	if conn.node.limits != (Scarcity{}) && len(messages) > scarceRead {
		messages, conn.unread, conn.loop.ready = messages[:scarceRead:scarceRead], messages[scarceRead:], true
	}
	if plant := c.process.node.plants.Read; plant != nil {
		messages = plant(messages)
	}
	for i := range messages {
		m := &messages[i]
		if !c.deliver(conn.loop, m, source{conn: conn}) && m.Reply != "" {
			conn.send(Message{To: m.Reply, Header: []byte("NATS/1.0 503\r\n\r\n"), Sent: c.process.node.s.Now()})
		}
	}
	return true
}

// source is the origin of a message. The zero value is the local JetStream.
type source struct {
	conn   *Conn
	route  *end
	leaf   *leafEnd
	queues []string // with route: the queue groups that get the message here
}

// deliver passes a message to all subscriptions and to one member of each queue group, a local one
// if possible. It reports whether anybody has taken the message. A message crosses one route at most.
func (c *core) deliver(l *loop, m *Message, from source) (taken bool) {
	c.process.node.handle(len(m.Payload))
	if from.route != nil {
		c.noteAcknowledgement(m)
	} else {
		m = c.sequence(l, m)
	}
	var served []string // queue groups
	var remote []*subscription
	var leaves []*leafEnd // that have the message
	for _, s := range c.account.subscriptions {
		switch {
		case s.system != m.system || !s.matches(m.To):
		case s.tag != "" && c.account.bypasses(m, s, from):
		case s.route != nil && s.route.avoids(m):
		case s.route != nil:
			remote = append(remote, s)
		case s.leaf != nil:
			if !slices.Contains(leaves, s.leaf) && s.leaf.forward(m) {
				leaves = append(leaves, s.leaf)
				taken = true
			}
		case s.take != nil:
			s.take(*m)
			taken = true
		case s.conn != nil:
			s.conn.send(*m)
			taken = true
		case s.queue != "" && (slices.Contains(served, s.queue) || (from.route != nil && !slices.Contains(from.queues, s.queue))):
		case c.take(l, s, m, from):
			served = append(served, s.queue)
			taken = true
		}
	}
	if from.conn != nil {
		m = c.stamped(m, served)
	}
	return (from.route == nil && c.forward(l, m, remote, served)) || taken
}

// forward sends a message once to each server with interest. It leaves out the queue groups that
// are served, and reports whether it has sent anything.
func (c *core) forward(l *loop, m *Message, interest []*subscription, served []string) (sent bool) {
	if len(interest) == 0 {
		return false
	}
	c.process.node.network.Shuffle(len(interest), func(i, j int) { interest[i], interest[j] = interest[j], interest[i] })
	for _, e := range c.account.routes.ends {
		p := routed{message: m}
		wanted := false
		for i, s := range interest {
			chosen := s.queue != "" && !slices.Contains(served, s.queue) &&
				slices.IndexFunc(interest, func(o *subscription) bool { return o.queue == s.queue }) == i
			if s.route == e && chosen {
				p.queues = append(p.queues, s.queue)
			}
			if s.route == e && s.tag != "" {
				p.queues = append(p.queues, s.tag)
			}
			wanted = wanted || (s.route == e && (chosen || s.queue == ""))
		}
		if wanted {
			e.send(0, packet{routed: p})
			sent = true
		}
	}
	return sent
}

// take passes a message to JetStream.
func (c *core) take(l *loop, s *subscription, m *Message, from source) bool {
	subject := cmp.Or(m.Subject, m.To)
	if strings.HasPrefix(s.pattern, "$JS.API.") {
		subject = m.To
	}
	in := jetstream.Incoming{Loop: l.index, Subject: []byte(subject), Reply: []byte(m.Reply), Header: bytes.Clone(m.Header),
		Payload: bytes.Clone(m.Payload)}
	if from.conn != nil {
		in.Client = ownClient{from.conn}
	}
	in.Retried = m.Retried && from.route == nil && from.leaf == nil
	in.After = m.after
	in.Fence = c.account.routes.openFence(from.route)
	in.Linked, in.Routed = from.route != nil, from.route != nil
	borrowed := in
	rooms := c.rooms
	verdict := s.receiver.Take(&in)
	for _, b := range [][]byte{borrowed.Subject, borrowed.Reply, borrowed.Header, borrowed.Payload} {
		clear(b) // so that JetStream cannot keep them unnoticed
	}
	switch {
	case verdict != jetstream.TakenFull || rooms != c.rooms:
	case from.conn != nil:
		c.process.node.s.Count("held publisher")
		from.conn.held = true
	case from.route != nil:
		c.heldRoutes[from.route] = true
	case from.leaf != nil:
		from.leaf.held = true
	}
	return verdict != jetstream.Passed
}

// batch implements jetstream.Batch.
type batch struct {
	core     *core
	messages []Message
	trackers []*tracking.Tracker // by message
	done     func()
}

// TracksDeliveries tells JetStream that the loops report the results of deliveries.
func (c *core) TracksDeliveries() {}

// Batch implements jetstream.Core.
func (c *core) Batch() jetstream.Batch { return &batch{core: c} }

// Add implements jetstream.Batch.
func (b *batch) Add(m jetstream.Outgoing) {
	_, system := m.Namespace.(systemAccount)
	b.trackers = append(b.trackers, m.Tracker)
	b.messages = append(b.messages, Message{
		system: system, Retried: m.Retried,
		To: string(m.To), Subject: string(m.Subject), Reply: string(m.Reply), Header: bytes.Clone(m.Header), Payload: bytes.Clone(m.Payload),
	})
}

// Answer implements jetstream.Batch.
func (b *batch) Answer(in jetstream.Namespace, to, payload []byte) {
	b.Add(jetstream.Outgoing{Namespace: in, To: to, Payload: payload})
}

// Send implements jetstream.Batch.
func (b *batch) Send(loop int, done func()) {
	p := b.core.process
	l := b.core.loops[loop]
	if p.dead {
		b.messages = nil
	}
	n := p.node
	late := n.Disturbed(n.s.Now())
	for i := range b.messages {
		m := &b.messages[i]
		m.Sent = n.s.Now()
		m.From = n.index
		m.Late = late
		n.recordMessage(" out", m)
	}
	b.done = done
	l.mailbox = append(l.mailbox, b)
	l.ready = true
}

func (n *Node) recordMessage(direction string, m *Message) {
	if n.s.Recording() {
		n.s.Record(n.name+direction, m.To, []byte(m.Subject), []byte(m.Reply), m.Header, m.Payload)
	}
}
