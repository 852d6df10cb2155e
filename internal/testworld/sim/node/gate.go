package node

import (
	"bytes"
	"slices"

	"peregrine/internal/seams/peers"
)

// This file is the model of internal/delivery/gate.go and internal/delivery/marks.go.

// A mark tells what a stream has to do with a message.
type mark int

const (
	unmarked   mark = iota
	markSkip        // for all receivers except streams
	markReplay      // for streams alone
)

// gateBudget is the number of requests of one read that the gate sees without an alert.
const gateBudget = 8

// gateLoop implements peers.Loop.
type gateLoop struct {
	core *core
	loop *loop
}

// admitting is a gateLoop with the publisher of the present message. It implements peers.Holder.
type admitting struct {
	gateLoop
	conn *Conn
}

// HoldPublisher implements peers.Holder.
func (a admitting) HoldPublisher() (release func()) {
	a.core.process.node.s.Count("publisher held for another server")
	a.conn.holds++
	return func() {
		a.conn.holds--
		a.loop.ready = true
	}
}

// gate returns nil on a single server, and before JetStream is open.
func (c *core) gate() peers.Gate {
	if cluster := c.process.cluster; cluster != nil {
		return cluster.Gate
	}
	return nil
}

// publish delivers message i of one read of a client. It reports whether a receiver or the gate has taken the message.
func (c *core) publish(conn *Conn, m *Message, i int) (taken bool) {
	g := c.gate()
	if g == nil || m.system || c.account.captureOf(m, "") != nil {
		return c.deliver(conn.loop, m, source{conn: conn})
	}
	alerted := g.Alert().Load() > 0 || slices.ContainsFunc(c.account.routes.ends, (*end).silent)
	kept := ((m.Reply != "" && i < gateBudget) || alerted) && c.admit(g, conn, m)
	if c.deliver(conn.loop, m, source{conn: conn}) || kept {
		return true
	}
	if m.Reply == "" || m.mark == markSkip {
		return false
	}
	again := *m
	kept = c.admit(g, conn, &again)
	if m.key.Number != 0 || again.key.Number != 0 {
		g.Answered(peers.OwnServer, []byte(m.Reply))
	}
	return kept
}

// admit marks a message as the gate decides, and reports whether the gate has kept it.
func (c *core) admit(g peers.Gate, conn *Conn, m *Message) (kept bool) {
	p := peers.Publish{Account: c.account.Name(), Subject: []byte(m.To), Reply: []byte(m.Reply), Header: bytes.Clone(m.Header),
		Payload: bytes.Clone(m.Payload), NoResponders: true}
	admission := g.Admit(conn.loop.index, admitting{gateLoop{c, conn.loop}, conn}, &p)
	for _, b := range [][]byte{p.Subject, p.Reply, p.Header, p.Payload} {
		clear(b) // so that the gate cannot keep them unnoticed
	}
	m.key = p.IdempotencyKey
	m.leader = p.Leader
	if admission == peers.Unrelated || admission == peers.Admitted {
		return false
	}
	m.mark = markSkip
	conn.stopped = conn.stopped || admission == peers.KeptFull
	c.process.node.s.Count("publish that waits for a leader")
	return admission != peers.Refused
}

// outdated reports whether a message from a route is an answer that nobody may get.
func (c *core) outdated(e *end, m *Message) bool {
	g := c.gate()
	return g != nil && m.Reply == "" && peers.LooksAnswered(m.Payload) && g.Answered(e.id, []byte(m.To))
}

// forRoute returns a message as it takes a route.
func (c *core) forRoute(l *loop, e *end, m *Message) *Message {
	g := c.gate()
	routed := *m
	routed.leader = 0
	switch {
	case m.leader == e.id:
	case m.leader != 0, g != nil && e.silent() && !m.system && m.key.Number == 0 && g.Guards(l.index, c.account.Name(), []byte(m.To)):
		routed.mark = markSkip
		if e.silent() && m.mark == unmarked && c.process.node.settings.Unnumbered {
			e.network.diverted[m.Reply] = true
		}
	}
	return &routed
}

// Diverted reports whether the server of the publish with a reply subject has withheld it from a silent server, and has passed it
// to the others at once. It is always false if publishes are numbered.
func (n *Network) Diverted(reply string) bool { return n.diverted[reply] }

// excludes reports whether the mark of a message keeps it from a subscription of this server.
func (m *Message) excludes(s *subscription) bool {
	return ((m.mark == markSkip || m.leader != 0) && s.receiver != nil) || (m.mark == markReplay && s.receiver == nil)
}

// Post implements peers.Loop.
func (l gateLoop) Post(f func()) { l.core.process.actors.After(0, f) }

// Resume implements peers.Loop.
func (l gateLoop) Resume() {
	for _, conn := range l.loop.conns {
		conn.stopped = false
	}
	l.loop.ready = true
}

// Leaders implements peers.Loop.
func (l gateLoop) Leaders(dst []peers.LinkID, _ any, pattern string) []peers.LinkID {
	for _, s := range l.core.account.subscriptions {
		switch e := s.route; {
		case s.pattern != pattern || s.system || s.conn != nil || s.captures:
		case e == nil:
			dst = append(dst, peers.OwnServer)
		case e.silent():
		case e.process.node.near(e.other.process.node):
			dst = append(dst, e.id)
		default:
			dst = append(dst, peers.FarServer)
		}
	}
	return dst
}

// Replay implements peers.Loop.
func (l gateLoop) Replay(p *peers.Publish, pattern string) {
	c := l.core
	taken := false
	if c.process.dead {
		return
	}
	m := &Message{To: string(p.Subject), Reply: string(p.Reply), Header: bytes.Clone(p.Header), Payload: bytes.Clone(p.Payload),
		mark: markReplay, key: p.IdempotencyKey}
	if p.IdempotencyKey.Again {
		c.process.node.s.Count("publish that is sent again")
	}
	servers := l.Leaders(nil, nil, pattern)
	for _, s := range c.account.subscriptions {
		switch {
		case s.system || s.captures || !s.matches(m.To):
		case s.receiver != nil && slices.Contains(servers, peers.OwnServer):
			taken = c.take(l.loop, s, m, source{}) || taken
			l.loop.unfinished, l.loop.ready = true, true
		case s.route != nil && slices.Contains(servers, s.route.id):
			s.route.send(0, packet{routed: routed{message: m}})
			servers = slices.DeleteFunc(servers, func(id peers.LinkID) bool { return id == s.route.id })
			taken = true
		}
	}
	if !taken && p.NoResponders && m.Reply != "" {
		c.deliver(l.loop, &Message{To: m.Reply, Header: []byte("NATS/1.0 503\r\n\r\n"), Sent: c.process.node.s.Now()}, source{})
	}
}
