package bench

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// newHistogram returns a histogram for 1 ns to 60 s with three significant
// digits.
func newHistogram() *hdrhistogram.Histogram { return hdrhistogram.New(1, 60e9, 3) }

// percentiles are those in latency reports, with their metric names.
var percentiles = []struct {
	name string
	at   float64
}{
	{"lat_p50_us", 50}, {"lat_p90_us", 90}, {"lat_p99_us", 99}, {"lat_p999_us", 99.9}, {"lat_max_us", 100},
}

func (r *run) recordLatency(h *hdrhistogram.Histogram) {
	r.hist = h
	for _, p := range percentiles {
		r.values[p.name] = float64(h.ValueAtPercentile(p.at)) / 1e3
	}
}

// requests measures request/reply: each of pairs requesters has one request
// under way, and a responder of its own answers it. As in a stock client, a
// requester has one wildcard subscription for all its replies, and every
// request has a new reply subject.
type requests struct {
	pairs   int
	payload int
}

func (q requests) run(r *run) error {
	f := r.newFlow(q.pairs + 1)
	var all []*requester
	for i := range q.pairs {
		rq, err := q.pair(r, i, f)
		if err != nil {
			return err
		}
		all = append(all, rq)
	}
	for _, rq := range all {
		if err := rq.begin(); err != nil {
			return err
		}
	}
	if err := r.pause(r.Warmup); err != nil {
		return err
	}
	from := nanotime()
	for _, rq := range all {
		rq.from.Store(from)
	}
	seen, err := r.measure(r.Duration, f)
	if err != nil {
		return err
	}
	for _, rq := range all {
		rq.from.Store(0)
	}
	r.record(seen, float64(seen.total()), 0)
	if err := r.settle(f); err != nil {
		return err
	}
	h := newHistogram()
	for _, rq := range all {
		h.Merge(rq.hist)
	}
	r.recordLatency(h)
	return nil
}

// A reply subject consists of an inbox, in the form of stock clients, and a
// token.
const (
	inboxWidth = len("_INBOX.") + 22
	tokenWidth = 8
)

// pair opens a responder and its requester.
func (q requests) pair(r *run, i int, f *flow) (*requester, error) {
	service := fmt.Sprintf("service%s.%02d", r.target.scope, i)
	inbox := fmt.Sprintf("_INBOX.%022d", i)
	reply := inbox + "." + strings.Repeat("0", tokenWidth)
	answer := newBlock(strings.Repeat("0", len(reply)), "", q.payload, 0, 1)
	var rc *conn
	responder := &frames{order: orderExactly, next: make([]uint64, 1)}
	responder.on = func(line []byte, v uint64, _ int64) {
		copy(answer.bytes[len("PUB "):], lineReply(line))
		binary.LittleEndian.PutUint64(answer.bytes[answer.at[0]:], v)
		if err := rc.write(answer.bytes); err != nil {
			r.fail(err)
		}
	}
	rc, err := r.dialFar()
	if err != nil {
		return nil, err
	}
	if err := r.listen(rc, []byte("SUB "+service+" 1\r\n"), responder); err != nil {
		return nil, err
	}
	if err := r.awaitLink(); err != nil {
		return nil, err
	}
	rq := &requester{r: r, flow: f, hist: newHistogram(), question: newBlock(service, reply, q.payload, 0, 1)}
	rq.token = rq.question.bytes[len("PUB ")+len(service)+1+inboxWidth+1:][:tokenWidth]
	rq.question.stampFrom(0)
	rq.first, rq.seq = bytes.Clone(rq.question.bytes), 1
	in := &frames{order: orderExactly, next: make([]uint64, 1), done: f, on: rq.answered}
	if rq.c, err = r.dial(); err != nil {
		return nil, err
	}
	return rq, r.listen(rq.c, []byte("SUB "+inbox+".* 1\r\n"), in)
}

// requester has one request under way. After watch, the reader thread owns it;
// begin only writes a prepared request.
type requester struct {
	r        *run
	c        *conn
	flow     *flow
	question *block
	token    []byte // last token of the reply subject, inside question
	first    []byte // the request that begin sends
	seq      uint64
	sent     int64
	hist     *hdrhistogram.Histogram
	from     atomic.Int64 // latencies of later requests than this count are recorded; 0: none
}

func (q *requester) begin() error {
	q.flow.sent.Add(1)
	return q.c.write(q.first)
}

func (q *requester) ask(now int64) error {
	q.question.stampFrom(q.seq)
	writeToken(q.token, q.seq)
	q.seq++
	q.sent = now
	q.flow.sent.Add(1)
	return q.c.write(q.question.bytes)
}

// writeToken fills dst with n in base 36, last digit first, so that tokens
// differ in their first characters, like real ones.
func writeToken(dst []byte, n uint64) {
	for i := range dst {
		dst[i] = "0123456789abcdefghijklmnopqrstuvwxyz"[n%36]
		n /= 36
	}
}

// readToken is the number that writeToken has written.
func readToken(b []byte) (n uint64) {
	for i := len(b) - 1; i >= 0; i-- {
		digit := uint64(b[i] - '0')
		if digit > 9 {
			digit = uint64(b[i]-'a') + 10
		}
		n = n*36 + digit
	}
	return n
}

func (q *requester) answered(_ []byte, v uint64, now int64) {
	if v != q.seq-1 && !q.r.target.Wire {
		q.r.fail(errors.New("a reply belongs to another request"))
		return
	}
	if from := q.from.Load(); from != 0 && q.sent >= from {
		q.hist.RecordValue(now - q.sent)
	}
	if q.r.stop.Load() {
		return
	}
	if err := q.ask(nanotime()); err != nil {
		q.r.fail(err)
	}
}
