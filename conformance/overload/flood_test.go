//go:build overload && linux

package overload

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
)

// giveUp is the time after which a publish leaves its window without an answer, as after a client's timeout. So a slow cluster gets
// more work, not less. A later answer still counts.
const giveUp = 5 * time.Second

// A load describes a flood. The publishers take the servers in turn, and their messages take the streams in turn.
type load struct {
	streams, publishers int
	window              int // open publishes of one publisher
	size                int // bytes of a message
	subjects            int // of one publisher; 0: a new one for each message
}

type flood struct {
	load
	c       *cluster
	all     []*publisher
	stopped atomic.Bool

	sent, acked, refused atomic.Int64
	disordered           atomic.Int64           // acknowledgements that are repeated, or whose sequence is below an earlier message's
	refusal              atomic.Pointer[string] // the first one
}

// publisher is one connection of a flood.
type publisher struct {
	*flood
	nc    *nats.Conn
	inbox string
	wake  chan struct{} // an answer has come

	mu      sync.Mutex // guards the fields below
	records []record   // by the number of the message
	oldest  int        // earlier messages have left the window
	open    int
}

type record struct {
	sent time.Time
	seq  uint64 // 0: not acknowledged
	open bool
}

func (c *cluster) startFlood(l load) *flood {
	f := &flood{load: l, c: c}
	for i := range l.publishers {
		nc, _ := c.connect(i % c.Size)
		p := &publisher{flood: f, nc: nc, inbox: nats.NewInbox() + ".", wake: make(chan struct{}, 1)}
		sub, err := nc.Subscribe(p.inbox+"*", p.answered)
		harness.Must(c.t, err)
		harness.Must(c.t, sub.SetPendingLimits(-1, -1))
		harness.Flush(c.t, nc)
		f.all = append(f.all, p)
	}
	for i, p := range f.all {
		go p.run(i)
	}
	c.t.Cleanup(func() { f.stopped.Store(true) })
	return f
}

func (p *publisher) run(id int) {
	payload := make([]byte, p.size)
	rand.Read(payload)
	for !p.stopped.Load() {
		number, ok := p.next()
		if !ok {
			select {
			case <-p.wake:
			case <-time.After(100 * time.Millisecond):
			}
			continue
		}
		last := number
		if p.subjects > 0 {
			last = number / p.streams % p.subjects
		}
		p.sent.Add(1)
		if p.nc.PublishRequest(fmt.Sprintf("S%d.%d.%d", number%p.streams, id, last), p.inbox+strconv.Itoa(number), payload) != nil {
			return // the message stays without an answer
		}
	}
}

// next returns the number of a new message, if the window has room.
func (p *publisher) next() (number int, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	for ; p.oldest < len(p.records) && now.Sub(p.records[p.oldest].sent) > giveUp; p.oldest++ {
		p.leaveWindow(p.oldest)
	}
	if p.open == p.window {
		return 0, false
	}
	p.records, p.open = append(p.records, record{sent: now, open: true}), p.open+1
	return len(p.records) - 1, true
}

func (p *publisher) leaveWindow(number int) {
	if r := &p.records[number]; r.open {
		r.open, p.open = false, p.open-1
	}
}

func (p *publisher) answered(m *nats.Msg) {
	number, _ := strconv.Atoi(m.Subject[strings.LastIndexByte(m.Subject, '.')+1:])
	var ack jetstream.PubAck
	stored := !bytes.Contains(m.Data, []byte(`"error"`)) && json.Unmarshal(m.Data, &ack) == nil
	p.mu.Lock()
	defer p.mu.Unlock()
	switch r := &p.records[number]; {
	case !stored:
		p.refusal.CompareAndSwap(nil, new(m.Header.Get("Status")+string(m.Data)))
		p.refused.Add(1)
	case r.seq != 0:
		p.disordered.Add(1)
	default:
		r.seq = ack.Sequence
		p.acked.Add(1)
	}
	p.leaveWindow(number)
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// rate waits for a time, and returns the acknowledgements a second in it.
func (f *flood) rate(d time.Duration) float64 {
	before, begun := f.acked.Load(), time.Now()
	time.Sleep(d)
	return float64(f.acked.Load()-before) / time.Since(begun).Seconds()
}

// finish stops the publishers, waits as long as answers come, and compares the answers with the streams.
func (f *flood) finish() {
	t := f.c.t
	t.Helper()
	f.stopped.Store(true)
	answers := func() int64 { return f.acked.Load() + f.refused.Load() }
	for seen := int64(-1); seen != answers() && f.c.dead() == 0; {
		seen = answers()
		poll.Within(time.Minute, pollPause, func() bool { return answers() > seen || seen >= f.sent.Load() })
	}
	f.c.requireAlive()
	t.Logf("sent %d, acknowledged %d, refused %d", f.sent.Load(), f.acked.Load(), f.refused.Load())
	if text := f.refusal.Load(); text != nil {
		t.Logf("the first refusal: %s", *text)
	}
	atMost(t, "publishes without an answer", f.sent.Load()-answers(), 0)
	surplus := -f.acked.Load()
	for _, info := range f.c.infos(f.streams) {
		surplus += int64(info.State.Msgs)
	}
	for _, p := range f.all {
		p.checkOrder()
	}
	t.Logf("the streams have %d messages more than were acknowledged; %d are out of order", surplus, f.disordered.Load())
	atMost(t, "messages lost, doubled or out of order", max(surplus, -surplus)+f.disordered.Load(), 0)
}

func (p *publisher) checkOrder() {
	p.mu.Lock()
	defer p.mu.Unlock()
	last := make([]uint64, p.streams)
	for number, r := range p.records {
		if r.seq == 0 {
			continue
		}
		if r.seq <= last[number%p.streams] {
			p.disordered.Add(1)
		}
		last[number%p.streams] = r.seq
	}
}
