package node

import (
	"errors"
	"slices"
	"time"
)

// Callers of Conn.Next test for these errors.
var (
	ErrClosed  = errors.New("connection is closed")
	ErrTimeout = errors.New("no message")
)

// A Conn is the connection of a client. Like TCP, it keeps the order in each direction. When it
// closes, the server loses what it has not read, and the client still gets what is on its way.
type Conn struct {
	node     *Node
	core     *core
	loop     *loop
	fragile  bool
	system   bool
	closed   bool
	resident *Resident // nil: the connection is a client's

	// The server's side.
	unread   []Message
	held     bool  // JetStream has no room, so the loop does not read
	holds    int   // a stream on another server has no room, so the loop does not read
	inbounds int64 // time at which the last message reaches the server

	// The client's side.
	received  []Message
	ended     bool  // the client has noticed the end
	outbounds int64 // time at which the last message reaches the client
}

// Dial connects to a node that is serving. A connection that is not fragile ends only with the
// process or by Close.
func (n *Node) Dial(fragile bool) *Conn {
	core := n.process.core
	c := &Conn{node: n, core: core, loop: core.loops[n.network.IntN(len(core.loops))], fragile: fragile}
	c.loop.conns = append(c.loop.conns, c)
	return c
}

// DialSystem connects to the system account of a node in a cluster.
func (n *Node) DialSystem() *Conn {
	c := n.Dial(false)
	c.system = true
	return c
}

// travel runs arrive after the latency of the network, and after all earlier arrivals in
// the direction of last.
func (c *Conn) travel(last *int64, arrive func()) {
	n := c.node
	if now := n.s.Now(); *last <= now || n.network.Percent(20) { // otherwise it shares a packet with the one before
		*last = max(*last, now+int64(n.network.Duration(10*time.Microsecond, time.Millisecond)))
	}
	n.s.At(*last, arrive)
}

// Subscribe subscribes at once, as if the client had waited for the server.
func (c *Conn) Subscribe(pattern string) {
	if !c.closed {
		c.core.account.add(&subscription{pattern: pattern, conn: c, system: c.system})
	}
}

// Publish sends a message to the server.
func (c *Conn) Publish(m Message) {
	m.system = c.system
	c.travel(&c.inbounds, func() {
		if !c.closed {
			c.node.recordMessage(" in", &m)
			c.unread = append(c.unread, m)
			c.loop.ready = true
		}
	})
}

// send sends a message to the client.
func (c *Conn) send(m Message) {
	if c.resident != nil {
		c.resident.answer(m)
	} else if !c.closed {
		c.travel(&c.outbounds, func() { c.received = append(c.received, m) })
	}
}

// Next waits for a message. Only a task may call it. Errors: ErrClosed, ErrTimeout.
func (c *Conn) Next(limit time.Duration) (Message, error) {
	if !c.node.s.Wait(limit, func() bool { return len(c.received) > 0 || c.ended }) {
		return Message{}, ErrTimeout
	}
	if len(c.received) == 0 {
		return Message{}, ErrClosed
	}
	m := c.received[0]
	c.received = c.received[1:]
	return m, nil
}

// Close ends the connection and its subscriptions. Either side may call it, also repeatedly.
func (c *Conn) Close() {
	if c.closed {
		return
	}
	c.closed = true
	c.unread = nil
	c.loop.conns = slices.DeleteFunc(c.loop.conns, func(o *Conn) bool { return o == c })
	c.travel(&c.outbounds, func() { c.ended = true })
	// A disk call can end the process while JetStream holds locks, so the watches hear of it later.
	c.core.process.actors.After(0, func() {
		c.core.account.remove(func(s *subscription) bool { return s.conn == c })
	})
}

// Unread returns the number of messages that have reached the server and wait to be read.
func (c *Conn) Unread() int { return len(c.unread) }

// Ended reports whether the client has noticed that the connection is closed.
func (c *Conn) Ended() bool { return c.ended }
