package bench

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/HdrHistogram/hdrhistogram-go"

	"peregrine/internal/base/machine/probe"
)

// besideFlood measures quiet clients beside a busy one. Requesters send rate
// requests a second in all, while a publisher floods readers as fast as the
// server takes its messages. The latency is that of the requests; the message
// rate is that of the flood.
type besideFlood struct {
	flood flooding
	pairs int
	rate  int // requests a second, all pairs together
	// plain means that the flood's clients use plain TCP, whatever the quiet ones use.
	plain bool
}

// flooding is the load beside the quiet clients. begin starts it and returns its
// deliveries. deliveryBytes is the size of one, 0 if unknown.
type flooding interface {
	begin(r *run) (*flow, error)
	deliveryBytes(t *Target) int
}

func (s shape) begin(r *run) (*flow, error) { return s.group(r, 0) }

func (b besideFlood) run(r *run) error {
	// The quiet clients have a reader thread of their own. On the flood's thread,
	// the generator would add to their latency.
	quiet, err := r.readAside()
	if err != nil {
		return err
	}
	q := &quietPairs{r: r, rate: b.rate, flow: r.newFlow(1 << 20), hist: newHistogram(), answers: quiet}
	for i := range b.pairs {
		if err := q.open(i); err != nil {
			return err
		}
	}
	r.write(q.ask)
	flood, err := b.start(r)
	if err != nil {
		return err
	}
	if err := r.pause(r.Warmup); err != nil {
		return err
	}
	q.from.Store(nanotime())
	seen, err := r.measure(r.Duration, flood, q.flow)
	if err != nil {
		return err
	}
	q.from.Store(0)
	r.record(seen, float64(seen.got[0]), b.flood.deliveryBytes(r.target))
	if err := r.settle(flood, q.flow); err != nil {
		return err
	}
	r.recordLatency(q.hist)
	return nil
}

func (b besideFlood) start(r *run) (*flow, error) {
	if b.plain {
		defer func(t *Target) { r.target = t }(r.target)
		t := *r.target
		t.TLS, t.web = nil, ""
		r.target = &t
	}
	return b.flood.begin(r)
}

// quietPairs are requesters with a responder each. Requests leave on time even if
// earlier ones have no answer yet, so a stall of the server counts for all of
// them. The latency of a request counts from its write, because a generator that
// wakes late on a busy machine is not the server's fault.
type quietPairs struct {
	r       *run
	rate    int
	flow    *flow
	hist    *hdrhistogram.Histogram // written by the reader thread
	answers *reader
	from    atomic.Int64 // requests after this count are measured; 0: none

	asking []*asker
}

// asker is one requester. sent is a ring with the times of its requests.
type asker struct {
	c        *conn
	question *block
	seq      uint64
	sent     [1 << 12]atomic.Int64
}

func (q *quietPairs) open(i int) error {
	service, inbox := fmt.Sprintf("quiet%s.%02d", q.r.target.scope, i), fmt.Sprintf("_INBOX.%022d", i)
	answer := newBlock(inbox, "", stampBytes, 0, 1)
	rc, err := q.r.dial()
	if err != nil {
		return err
	}
	responder := &frames{order: orderExactly, next: make([]uint64, 1)}
	responder.on = func(_ []byte, v uint64, _ int64) {
		answer.stampFrom(v)
		if err := rc.write(answer.bytes); err != nil {
			q.r.fail(err)
		}
	}
	if err := q.listen(rc, service, responder); err != nil {
		return err
	}
	a := &asker{question: newBlock(service, inbox, stampBytes, 0, 1)}
	if a.c, err = q.r.dial(); err != nil {
		return err
	}
	a.c.writer = true
	in := &frames{order: orderExactly, next: make([]uint64, 1), done: q.flow}
	in.on = func(_ []byte, v uint64, now int64) {
		sent := a.sent[v%uint64(len(a.sent))].Load()
		if from := q.from.Load(); from != 0 && sent >= from {
			q.hist.RecordValue(max(now-sent, 1))
		}
	}
	q.asking = append(q.asking, a)
	return q.listen(a.c, inbox, in)
}

// listen subscribes c. The thread of the quiet clients reads it.
func (q *quietPairs) listen(c *conn, subject string, f *frames) error {
	if err := c.roundTrip([]byte("SUB " + subject + " 1\r\n")); err != nil {
		return fmt.Errorf("subscribe: %w", err)
	}
	f.c = c
	return q.answers.watch(c, f)
}

var errManyRequests = errors.New("the server has left thousands of requests unanswered")

// ask sends the requests of all pairs in turn.
func (q *quietPairs) ask() error {
	defer probe.PacingThread()()
	interval := int64(1e9) / int64(q.rate)
	next := nanotime()
	for i := 0; !q.r.stop.Load(); i++ {
		next += interval
		sleepUntil(next)
		a := q.asking[i%len(q.asking)]
		if q.flow.sent.Load()-q.flow.got.Load() >= uint64(len(a.sent)) {
			return errManyRequests
		}
		if a.c.pongDue.Swap(false) {
			if err := a.c.write([]byte("PONG\r\n")); err != nil {
				return err
			}
		}
		a.question.stampFrom(a.seq)
		a.sent[a.seq%uint64(len(a.sent))].Store(nanotime())
		a.seq++
		q.flow.sent.Add(1)
		if err := a.c.write(a.question.bytes); err != nil {
			return err
		}
	}
	return nil
}
