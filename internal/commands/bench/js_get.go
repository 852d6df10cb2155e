package bench

import (
	"bytes"
	"fmt"
	"strconv"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// getting is one client that asks for values of a bucket, one after the other.
type getting struct {
	keys    int
	payload int
}

func (s getting) run(r *run) error {
	m, err := r.manager()
	if err != nil {
		return err
	}
	m.name = r.target.bucketStream()
	prefix := "$KV." + r.target.bucket()
	const bucket = `,"max_msgs_per_subject":1,"discard":"new","allow_direct":true,"allow_rollup_hdrs":true,"deny_delete":true`
	if err := m.streams(1, func(int) string { return prefix + ".>" }, bucket); err != nil {
		return err
	}
	var keys []string
	for i := range s.keys {
		keys = append(keys, fmt.Sprintf("%s.key%05d", prefix, i))
	}
	if err := r.fill(s.keys, contents{subjects: keys, payload: s.payload}); err != nil {
		return fmt.Errorf("fill the bucket: %w", err)
	}
	g := &getter{r: r, flow: r.newFlow(2), payload: s.payload, hist: newHistogram(), requests: s.requests(r, m.name, keys)}
	return g.measure()
}

const getInbox = "_INBOX.get"

// requests are for random messages.
func (s getting) requests(r *run, stream string, keys []string) (all [][]byte) {
	rnd := r.random()
	for range 1 << 12 {
		all = append(all, fmt.Appendf(nil, "PUB $JS.API.DIRECT.GET.%s.%s %s 0\r\n\r\n", stream, keys[rnd.IntN(s.keys)], getInbox))
	}
	return all
}

// getter has one request under way. Once watched, it belongs to the reader thread.
type getter struct {
	r        *run
	c        *conn
	flow     *flow
	payload  int
	requests [][]byte // in turn
	next     int
	sent     int64
	hist     *hdrhistogram.Histogram
	from     int64 // requests sent after this count
}

func (g *getter) measure() error {
	var err error
	if g.c, err = g.r.dial(); err != nil {
		return err
	}
	g.from = nanotime() + int64(g.r.Warmup)
	in := &frames{mixed: true, done: g.flow, on: g.answered}
	if err := g.c.roundTrip([]byte("SUB " + getInbox + " 1\r\n")); err != nil {
		return err
	}
	if err := g.ask(); err != nil {
		return err
	}
	if err := g.r.watch(g.c, in); err != nil {
		return err
	}
	if err := g.r.pause(g.r.Warmup); err != nil {
		return err
	}
	seen, err := g.r.measure(g.r.Duration, g.flow)
	if err != nil {
		return err
	}
	g.r.record(seen, float64(seen.total()), 0)
	if err := g.r.settle(g.flow); err != nil {
		return err
	}
	g.r.recordLatency(g.hist)
	return nil
}

func (g *getter) ask() error {
	request := g.requests[g.next%len(g.requests)]
	g.next++
	g.flow.sent.Add(1)
	g.sent = nanotime()
	return g.c.write(request)
}

// answered takes a message or a status; only messages are as long as their payload.
func (g *getter) answered(line []byte, _ uint64, now int64) {
	line, _, _ = bytes.Cut(line, []byte("\r\n"))
	size, err := strconv.Atoi(string(line[bytes.LastIndexByte(line, ' ')+1:]))
	if err != nil || size < g.payload {
		g.r.fail(fmt.Errorf("a stored message was not found: %.80q", line))
		return
	}
	if g.sent >= g.from {
		g.hist.RecordValue(max(now-g.sent, 1))
	}
	if g.r.stop.Load() {
		return
	}
	if err := g.ask(); err != nil {
		g.r.fail(err)
	}
}
