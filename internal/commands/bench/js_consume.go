package bench

import (
	"bytes"
	"fmt"
	"time"
)

// awaitPause is between two looks at the progress of a run.
const awaitPause = time.Millisecond

// consuming is one client that reads a stream that was filled before, as fast as the server
// delivers.
type consuming struct {
	messages int
	payload  int
	push     bool
	acks     bool // each message is acknowledged
	ordered  bool // push with flow control, as ordered consumers of clients have it
}

// pullBatch is how many messages a pull request asks for. Two are under way, so that the
// server always has one.
const pullBatch = 500

func (s consuming) run(r *run) error {
	m, err := r.manager()
	if err != nil {
		return err
	}
	subject := r.target.subject
	if err := m.streams(1, subject, ""); err != nil {
		return err
	}
	if m.bytesMax > 0 {
		s.messages = min(s.messages, int(m.bytesMax)/(s.payload+storedExtra))
	}
	if err := r.fill(s.messages, contents{subjects: []string{subject(0)}, payload: s.payload}); err != nil {
		return fmt.Errorf("fill the stream: %w", err)
	}
	f := r.newFlow(1 << 30)
	f.sent.Store(uint64(s.messages))
	t, err := s.open(r, m, f)
	if err != nil {
		return err
	}
	// A twentieth at both ends is left out: the start, and the last messages, for which the
	// server may wait.
	edge := uint64(s.messages / 20)
	if err := r.await(f, edge); err != nil {
		return err
	}
	before, err := r.snapshot([]*flow{f})
	if err != nil {
		return err
	}
	if err := r.await(f, uint64(s.messages)-edge); err != nil {
		return err
	}
	after, err := r.snapshot([]*flow{f})
	if err != nil {
		return err
	}
	seen := before.until(after)
	r.record(seen, float64(seen.total()), 0)
	if err := r.settle(f); err != nil {
		return err
	}
	if !s.acks {
		return nil
	}
	// The last acknowledgements are on their way when the last message arrives.
	if err := t.c.roundTripWatched(t); err != nil {
		return err
	}
	return m.settled(r, "C00000")
}

// open makes the consumer and begins to read.
func (s consuming) open(r *run, m *manager, f *flow) (*taker, error) {
	c, err := r.dial()
	if err != nil {
		return nil, err
	}
	inbox := fmt.Sprintf("_INBOX.%022d", 0)
	t := &taker{r: r, c: c, acks: s.acks, ponged: make(chan struct{}, 1)}
	t.in = frames{c: c, mixed: true, done: f, on: t.take, pong: func() { t.ponged <- struct{}{} }}
	if err := c.roundTrip([]byte("SUB " + inbox + " 1\r\n")); err != nil {
		return nil, err
	}
	if !s.push {
		body := fmt.Sprintf(`{"batch":%d}`, pullBatch)
		t.pull = fmt.Appendf(nil, "PUB $JS.API.CONSUMER.MSG.NEXT.%s.C00000 %s %d\r\n%s\r\n", m.name, inbox, len(body), body)
	}
	if err := r.deal().watch(c, t); err != nil {
		return nil, err
	}
	config := `"deliver_policy":"all","ack_policy":"explicit","replay_policy":"instant"`
	switch {
	case s.ordered:
		// As clients make them, but for the name.
		config = fmt.Sprintf(`"deliver_subject":%q,"deliver_policy":"all","ack_policy":"none","max_deliver":1,"ack_wait":79200000000000,`+
			`"replay_policy":"instant","flow_control":true,"idle_heartbeat":5000000000,"mem_storage":true,"num_replicas":1`, inbox)
	case s.push:
		config += fmt.Sprintf(`,"deliver_subject":%q`, inbox)
	}
	if err := m.consumers(1, func(int) string { return config }); err != nil {
		return nil, err
	}
	if s.push {
		return t, nil
	}
	return t, c.write(append(bytes.Clone(t.pull), t.pull...))
}

// taker receives what a consumer delivers, in the order of the stream. It belongs to the
// reader thread.
type taker struct {
	r    *run
	c    *conn
	in   frames
	acks bool
	pull []byte // request for more, nil for push
	out  []byte // answers to what one read has brought

	next   uint64 // stamp of the next message
	ponged chan struct{}
}

// feed implements feeder.
func (t *taker) feed(b []byte, now int64) error {
	if err := t.in.feed(b, now); err != nil {
		return err
	}
	if len(t.out) == 0 {
		return nil
	}
	err := t.c.write(t.out)
	t.out = t.out[:0]
	return err
}

func (t *taker) take(line []byte, v uint64, _ int64) {
	if line[0] == 'H' {
		t.status(line)
		return
	}
	if v != t.next {
		t.r.fail(fmt.Errorf("message %d came as number %d: lost, repeated or out of order", v, t.next))
		return
	}
	t.next++
	if t.acks {
		t.out = append(append(append(t.out, "PUB "...), lineReply(line)...), " 4\r\n+ACK\r\n"...)
	}
	if t.pull != nil && t.next%pullBatch == 0 {
		t.out = append(t.out, t.pull...)
	}
}

// status answers flow control. It counts as a delivery that was not due, so it is taken
// back.
func (t *taker) status(line []byte) {
	t.in.count--
	line, _, _ = bytes.Cut(line, []byte("\r\n"))
	if fields := bytes.Fields(line); len(fields) == 6 {
		t.out = append(append(append(t.out, "PUB "...), fields[3]...), " 0\r\n\r\n"...)
	}
}

// roundTripWatched is roundTrip for the connection of a taker that has nothing to write.
func (c *conn) roundTripWatched(t *taker) error {
	if err := c.write([]byte("PING\r\n")); err != nil {
		return err
	}
	select {
	case <-t.ponged:
		return nil
	case <-time.After(t.r.Patience):
		return errSilent
	case <-t.r.ctx.Done():
		return t.r.ctx.Err()
	}
}
