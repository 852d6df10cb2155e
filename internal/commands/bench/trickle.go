package bench

import (
	"bytes"
	"fmt"

	"peregrine/internal/base/machine/probe"
)

// trickle measures many clients that each send little. Every client has a subject
// of its own. Rate times a second, a random client publishes to a random subject.
type trickle struct {
	clients int
	rate    int // messages a second, all clients together
	payload int
}

func (t trickle) run(r *run) error {
	if err := r.allowFiles(t.clients); err != nil {
		return err
	}
	f := r.newFlow(1 << 20)
	clients, err := r.dialEach(t.clients, func(i int, c *conn) error {
		return c.roundTrip([]byte("SUB " + t.subject(r, i) + " 1\r\n"))
	})
	if err != nil {
		return err
	}
	for _, c := range clients {
		c.writer = true
		if err := r.watch(c, &frames{done: f}); err != nil {
			return err
		}
	}
	r.write(func() error { return t.publish(r, f, clients) })
	return r.measureRate(f, 0)
}

func (t trickle) subject(r *run, i int) string {
	return fmt.Sprintf("trickle%s.%04d", r.target.scope, i)
}

// publish owns the write sides of all clients.
func (t trickle) publish(r *run, f *flow, clients []*conn) error {
	defer probe.PacingThread()()
	rnd := r.random()
	frame := pubFrame(nil, t.subject(r, 0), "", t.payload)
	name := frame[bytes.IndexByte(frame, '.')+1:][:4]
	next := nanotime()
	for !r.stop.Load() {
		next += int64(1e9) / int64(t.rate)
		sleepUntil(next)
		c, to := clients[rnd.IntN(len(clients))], rnd.IntN(len(clients))
		for i := len(name) - 1; i >= 0; i-- {
			name[i] = byte('0' + to%10)
			to /= 10
		}
		if c.pongDue.Swap(false) {
			if err := c.write([]byte("PONG\r\n")); err != nil {
				return err
			}
		}
		f.sent.Add(1)
		if err := c.write(frame); err != nil {
			return err
		}
	}
	return nil
}
