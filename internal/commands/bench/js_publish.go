package bench

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// storing is publishers whose messages go into streams. Each has a window of messages that
// are not acknowledged yet; a window of one is a synchronous publisher.
type storing struct {
	pubs    int
	window  int
	payload int
	streams int // that a publisher takes in turn
	// consumers are that many, each with a subject of the stream as its filter: every message
	// is pushed by exactly one.
	consumers int
	what      contents // of the messages, besides subjects and payload
}

func (s storing) run(r *run) error {
	m, err := r.manager()
	if err != nil {
		return err
	}
	subjects := s.subjects(r.target)
	interest := func(i int) string { return subjects[i] }
	what := s.what
	what.subjects, what.payload = subjects, s.payload
	if what.numbered {
		interest = func(i int) string { return subjects[i] + ".*" }
	}
	if s.consumers > 0 {
		interest = func(int) string { return "bench.*" }
	}
	if err := m.streams(s.streams, interest, ""); err != nil {
		return fmt.Errorf("make %d streams: %w", s.streams, err)
	}
	flows := []*flow{r.newFlow(s.pubs * s.window)}
	if s.consumers > 0 {
		pushed := r.newFlow(1 << 30)
		if err := s.listen(r, m, subjects, pushed); err != nil {
			return err
		}
		flows = append(flows, pushed)
	}
	var all []*storer
	for i := range s.pubs {
		p, err := r.store(i, what, s.window, flows)
		if err != nil {
			return err
		}
		all = append(all, p)
	}
	if err := r.pause(r.Warmup); err != nil {
		return err
	}
	from := nanotime()
	for _, p := range all {
		p.from.Store(from)
	}
	seen, err := r.measure(r.Duration, flows...)
	if err != nil {
		return err
	}
	for _, p := range all {
		p.from.Store(0)
	}
	r.record(seen, float64(seen.got[0]), 0)
	if err := r.settle(flows...); err != nil {
		return err
	}
	h := newHistogram()
	for _, p := range all {
		h.Merge(p.hist)
	}
	r.recordLatency(h)
	return s.check(m, all)
}

// begin starts one publisher into one stream.
func (s storing) begin(r *run) (*flow, error) {
	m, err := r.manager()
	if err != nil {
		return nil, err
	}
	subjects := s.subjects(r.target)
	if err := m.streams(s.streams, func(i int) string { return subjects[i] }, ""); err != nil {
		return nil, fmt.Errorf("make %d streams: %w", s.streams, err)
	}
	f := r.newFlow(s.window)
	_, err = r.store(0, contents{subjects: subjects, payload: s.payload}, s.window, []*flow{f})
	return f, err
}

func (s storing) deliveryBytes(*Target) int { return 0 }

// subjects are what a publisher takes in turn.
func (s storing) subjects(t *Target) (all []string) {
	for i := range max(s.streams, s.consumers) {
		all = append(all, t.subject(i))
	}
	return all
}

// listen makes the consumers and receives what they push.
func (s storing) listen(r *run, m *manager, subjects []string, f *flow) error {
	var subs []byte
	for i := range s.consumers { // with a wildcard alone, the reference pushes nothing
		subs = fmt.Appendf(subs, "SUB pushed.%05d %d\r\n", i, i)
	}
	if _, err := r.subscriber(subs, &frames{mixed: true, done: f}); err != nil {
		return err
	}
	err := m.consumers(s.consumers, func(i int) string {
		return fmt.Sprintf(`"deliver_subject":"pushed.%05d","deliver_policy":"all","ack_policy":"none","replay_policy":"instant",`+
			`"filter_subject":%q`, i, subjects[i])
	})
	if err != nil {
		return fmt.Errorf("make %d consumers: %w", s.consumers, err)
	}
	return nil
}

// check compares what the first stream has with what was acknowledged.
func (s storing) check(m *manager, all []*storer) error {
	var want uint64
	for _, p := range all {
		want += (p.seq + uint64(s.streams) - 1) / uint64(s.streams)
	}
	got, err := m.stored(m.streamName(0, s.streams))
	if err == nil && got != want {
		err = fmt.Errorf("a stream has %d messages of %d acknowledged ones", got, want)
	}
	return err
}

// storer is one publisher into streams. Its thread is the reader's: acknowledgements that
// arrive together make room for messages that leave together.
type storer struct {
	r      *run
	c      *conn
	in     frames
	flows  []*flow // told of every message
	window int
	least  int    // messages that are worth a write while others are under way
	limit  uint64 // it stops after so many; 0: never

	frame   int    // bytes of one message
	ring    []byte // prepared messages, one behind the other
	tokens  int    // where the last part of the reply subject is in a message
	names   int    // where the last part of the subject is, if it is a number; else 0
	numbers uint64 // the subjects repeat after so many; 0: never
	ids     int    // where the number in the message ID is; 0: none
	stamps  int    // where the payload is
	slots   int    // messages in ring

	id    int
	seq   uint64  // of the next message
	acked uint64  // messages
	sent  []int64 // by number: when a message left that is not acknowledged yet, else 0

	hist *hdrhistogram.Histogram
	from atomic.Int64 // messages sent after this count; 0: none do
}

// contents describes messages to store.
type contents struct {
	subjects []string // of one length, taken in turn
	numbered bool     // each message has a subject of its own below them
	numbers  uint64   // with numbered: the subjects repeat after so many, in a scattered order; 0: never
	ids      bool     // each message has a Nats-Msg-Id of its own, in place of header
	header   string   // lines with their ends; "": none
	payload  int      // bytes
	noise    bool     // payloads cannot be compressed
}

// frame appends message i. It returns where its reply subject and its payload begin.
func (m *contents) frame(dst []byte, i int, reply string) (out []byte, at, stamps int) {
	subject := m.subjects[i%len(m.subjects)]
	if m.numbered {
		subject += "." + strings.Repeat("0", tokenWidth)
	}
	from := len(dst)
	if m.header == "" {
		dst = pubFrame(dst, subject, reply, m.payload)
		at = len("PUB ") + len(subject) + 1
	} else {
		head := "NATS/1.0\r\n" + m.header + "\r\n"
		dst = fmt.Appendf(dst, "HPUB %s %s %d %d\r\n%s", subject, reply, len(head), len(head)+m.payload, head)
		dst = append(append(dst, bytes.Repeat([]byte{'x'}, m.payload)...), "\r\n"...)
		at = len("HPUB ") + len(subject) + 1
	}
	stamps = len(dst) - from - 2 - m.payload
	if m.noise {
		noise(dst[from+stamps:][:m.payload])
	}
	return dst, at, stamps
}

// store starts a publisher.
func (r *run) store(id int, what contents, window int, flows []*flow) (*storer, error) {
	p, err := r.newStorer(id, what, window, flows)
	if err != nil {
		return nil, err
	}
	return p, p.begin()
}

func (r *run) newStorer(id int, what contents, window int, flows []*flow) (*storer, error) {
	c, err := r.dial()
	if err != nil {
		return nil, err
	}
	p := &storer{r: r, c: c, id: id, flows: flows, window: window, least: max(1, window/8), hist: newHistogram(),
		sent: make([]int64, 1<<15)}
	if what.ids {
		what.header = fmt.Sprintf("Nats-Msg-Id: order-%08d%s\r\n", id, strings.Repeat("0", tokenWidth))
	}
	inbox := fmt.Sprintf("_INBOX.%022d", id)
	if err := c.roundTrip([]byte("SUB " + inbox + ".* 1\r\n")); err != nil {
		return nil, err
	}
	reply := inbox + "." + strings.Repeat("0", tokenWidth)
	n := len(what.subjects)
	p.slots = n * ((window + n - 1) / n)
	var to int
	for i := range p.slots {
		p.ring, to, p.stamps = what.frame(p.ring, i, reply)
	}
	p.frame = len(p.ring) / p.slots
	p.tokens = to + inboxWidth + 1
	if what.numbered {
		p.names, p.numbers = to-1-tokenWidth, what.numbers
	}
	if what.ids {
		p.ids = p.stamps - len("\r\n\r\n") - tokenWidth
	}
	p.in = frames{c: c, mixed: true, on: p.acknowledged}
	return p, nil
}

// begin sends the first messages and hands the connection over.
func (p *storer) begin() error {
	if err := p.refill(); err != nil {
		return err
	}
	return p.r.deal().watch(p.c, p)
}

// feed implements feeder.
func (p *storer) feed(b []byte, now int64) error {
	before := p.acked
	if err := p.in.feed(b, now); err != nil {
		return err
	}
	p.flows[0].arrived(p.acked - before)
	return p.refill()
}

// refill publishes as much as the window allows.
func (p *storer) refill() error {
	free := p.window - int(p.seq-p.acked)
	if (free < p.least && free < p.window) || p.r.stop.Load() {
		return nil
	}
	if p.limit > 0 {
		free = int(min(uint64(free), p.limit-p.seq))
	}
	for free > 0 {
		at := int(p.seq % uint64(p.slots))
		n := 0
		now := nanotime()
		for ; n < free && at+n < p.slots; n++ {
			sent := &p.sent[p.seq%uint64(len(p.sent))]
			if *sent != 0 {
				break // the oldest message waits for very long
			}
			*sent = now
			b := p.ring[(at+n)*p.frame:]
			writeToken(b[p.tokens:p.tokens+tokenWidth], p.seq)
			if p.names > 0 {
				writeToken(b[p.names:p.names+tokenWidth], p.subjectNumber())
			}
			if p.ids > 0 {
				writeToken(b[p.ids:p.ids+tokenWidth], p.seq)
			}
			putStamp(b[p.stamps:], stamp(p.id, p.seq))
			p.seq++
		}
		if n == 0 {
			return nil
		}
		for _, f := range p.flows {
			f.sent.Add(uint64(n))
		}
		if err := p.c.write(p.ring[at*p.frame : (at+n)*p.frame]); err != nil {
			return err
		}
		free -= n
	}
	return nil
}

// subjectNumber returns the number in the subject of the next message.
func (p *storer) subjectNumber() uint64 {
	const prime = 1_234_577
	if p.numbers == 0 {
		return p.seq
	}
	return p.seq * prime % p.numbers
}

// ackBegin is how the acknowledgement of a stored message begins.
var ackBegin = stampOf(`{"stream":`)

// acknowledged takes one.
func (p *storer) acknowledged(line []byte, v uint64, now int64) {
	if v != ackBegin {
		p.r.fail(errors.New("a message was not stored"))
		return
	}
	end := len("MSG ") + inboxWidth + 1 + tokenWidth
	if len(line) < end || line[0] != 'M' {
		p.r.fail(fmt.Errorf("%w: %.80q", errStray, line))
		return
	}
	sent := &p.sent[readToken(line[end-tokenWidth:end])%uint64(len(p.sent))]
	if *sent == 0 {
		p.r.fail(fmt.Errorf("%q acknowledges nothing that was sent", bytes.TrimSpace(line)))
		return
	}
	if from := p.from.Load(); from != 0 && *sent >= from {
		p.hist.RecordValue(max(now-*sent, 1))
	}
	*sent = 0
	p.acked++
}

// fill stores n messages and waits for that.
func (r *run) fill(n int, what contents) error {
	f := r.newFlow(1 << 30)
	p, err := r.newStorer(0, what, min(fillWindow, n), []*flow{f})
	if err != nil {
		return err
	}
	p.limit = uint64(n)
	if err := p.begin(); err != nil {
		return err
	}
	return r.await(f, uint64(n))
}

// fillWindow keeps below what the reference takes of a publisher that does not wait.
const fillWindow = 4000

// await returns when n deliveries have arrived.
func (r *run) await(f *flow, n uint64) error {
	last := uint64(0)
	since := nanotime()
	for {
		got := f.got.Load()
		if got >= n {
			return nil
		}
		now := nanotime()
		if got != last {
			last = got
			since = now
		} else if now-since > int64(r.Patience) {
			return fmt.Errorf("%w: %d of %d messages came", errSilent, got, n)
		}
		if err := r.pause(awaitPause); err != nil {
			return err
		}
	}
}
