package node

import (
	"slices"
	"time"
)

// A Resident is a further part of a server, such as MQTT. It uses the messaging core without a network, pauses with its
// process, and ends with it.
type Resident struct {
	// Await, if set, is called for the Flush of another server's resident. That flush waits until done is called.
	Await func(done func())

	process *process
	conn    *Conn
}

// Reside adds a resident to the present process, which has to be serving.
func (n *Node) Reside() *Resident {
	r := &Resident{process: n.process, conn: n.Dial(false)}
	r.conn.resident, n.process.resident = r, r
	return r
}

// Ended reports whether the process has stopped serving.
func (r *Resident) Ended() bool { return !r.process.serving }

// After runs f as a step of the process when d has passed.
func (r *Resident) After(d time.Duration, f func()) {
	r.process.actors.After(d, func() {
		if !r.Ended() {
			f()
		}
	})
}

// Wall returns the time of the machine's clock in Unix nanoseconds.
func (r *Resident) Wall() int64 { return r.process.Wall() }

// Listening reports whether a message on subject would have a receiver.
func (r *Resident) Listening(subject string) bool { return r.process.account.Listening(subject) }

// Subscribe passes the messages on a pattern to take, until stop is called.
func (r *Resident) Subscribe(pattern string, take func(Message)) (stop func()) {
	s := &subscription{pattern: pattern, conn: r.conn, take: take}
	account := r.process.account
	account.add(s)
	return func() { account.remove(func(o *subscription) bool { return o == s }) }
}

// Publish publishes a message in the next turn of a loop. A request without a receiver gets the status 503.
func (r *Resident) Publish(m Message) {
	c := r.conn
	c.node.recordMessage(" own", &m)
	c.unread = append(c.unread, m)
	c.loop.ready = true
}

// Deliver passes a message to its receivers at once. No stream may be among them.
func (r *Resident) Deliver(m Message) {
	r.conn.node.recordMessage(" own", &m)
	r.process.deliver(r.conn.loop, &m, source{conn: r.conn})
}

// Flush calls done when each route that is not silent has made a round trip, which includes Await on the other server.
func (r *Resident) Flush(done func()) {
	r.process.account.routes.flush(&flush{done: done, awaits: true})
}

// answer passes an answer of the core to the subscriptions of a resident.
func (r *Resident) answer(m Message) {
	for _, s := range slices.Clone(r.process.account.subscriptions) {
		if s.conn == r.conn && s.matches(m.To) {
			s.take(m)
		}
	}
}
