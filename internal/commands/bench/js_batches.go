package bench

import (
	"errors"
	"fmt"
)

// batching is a publisher of atomic batches. It waits until a batch is stored before it
// sends the next one, as clients do.
type batching struct {
	messages int // in each batch
	payload  int
}

func (s batching) run(r *run) error {
	m, err := r.manager()
	if err != nil {
		return err
	}
	subject := func(int) string { return "bench.00000" }
	if err := m.streams(1, subject, `,"allow_atomic":true`); err != nil {
		return err
	}
	c, err := r.dial()
	if err != nil {
		return err
	}
	b := &batcher{r: r, c: c, flow: r.newFlow(1 << 30), messages: uint64(s.messages)}
	b.in = frames{c: c, mixed: true, on: b.acknowledged}
	b.encode(s, subject(0))
	if err := c.roundTrip([]byte("SUB " + batchInbox + " 1\r\n")); err != nil {
		return err
	}
	if err := b.send(); err != nil {
		return err
	}
	if err := r.deal().watch(c, b); err != nil {
		return err
	}
	seen, err := r.measureWarm(b.flow)
	if err != nil {
		return err
	}
	r.record(seen, float64(seen.total()), 0)
	if err := r.settle(b.flow); err != nil {
		return err
	}
	got, err := m.stored(m.name)
	if want := b.flow.got.Load(); err == nil && got != want {
		err = fmt.Errorf("the stream has %d messages of %d acknowledged ones", got, want)
	}
	return err
}

const batchInbox = "_INBOX.batches"

// batcher has one batch under way. Once watched, it belongs to the reader thread.
type batcher struct {
	r        *run
	c        *conn
	in       frames
	flow     *flow
	messages uint64

	frames []byte // the messages of a batch
	names  []int  // where the number in the name of the batch is
	number uint64 // of the next batch
}

// encode prepares the messages. Only the last one asks for an answer.
func (b *batcher) encode(s batching, subject string) {
	for i := range s.messages {
		reply, commit := "", ""
		if i == s.messages-1 {
			reply, commit = batchInbox+" ", "Nats-Batch-Commit: 1\r\n"
		}
		name := "Nats-Batch-Id: "
		head := fmt.Sprintf("NATS/1.0\r\n%s%0*d\r\nNats-Batch-Sequence: %d\r\n%s\r\n", name, tokenWidth, 0, i+1, commit)
		b.frames = fmt.Appendf(b.frames, "HPUB %s %s%d %d\r\n", subject, reply, len(head), len(head)+s.payload)
		b.names = append(b.names, len(b.frames)+len("NATS/1.0\r\n")+len(name))
		b.frames = append(b.frames, head...)
		for range s.payload {
			b.frames = append(b.frames, 'x')
		}
		b.frames = append(b.frames, "\r\n"...)
	}
}

func (b *batcher) send() error {
	for _, at := range b.names {
		writeToken(b.frames[at:at+tokenWidth], b.number)
	}
	b.number++
	b.flow.sent.Add(b.messages)
	return b.c.write(b.frames)
}

// feed implements feeder.
func (b *batcher) feed(in []byte, now int64) error { return b.in.feed(in, now) }

func (b *batcher) acknowledged(_ []byte, v uint64, _ int64) {
	if v != ackBegin {
		b.r.fail(errors.New("a batch was not stored"))
		return
	}
	b.flow.arrived(b.messages)
	if b.r.stop.Load() {
		return
	}
	if err := b.send(); err != nil {
		b.r.fail(err)
	}
}
