package consumer

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"peregrine/jetstream/store"
)

// lineModel is a push consumer whose subscriber lies behind a line. The line keeps the order of what the consumer sends.
type lineModel struct {
	*bench
	rate      int64           // bytes a second
	trip      int64           // round trip of the empty line
	response  func() []int64  // the further delay of each copy of a response; none: it is lost
	blocks    bool            // the line is compressed: what is sent at one time arrives together
	told      []modelResponse // in the block that is being sent
	free      int64           // time at which the line has sent all earlier bytes
	sent      store.Seq       // the last delivery
	responses []modelResponse // ordered by time
	waits     []time.Duration // of a request that would follow each delivery, for its response
}

type modelResponse struct {
	at      int64
	subject string
	upTo    uint64
}

func newLineModel(t *testing.T, cfg Config, sizes []int, rate int64, trip time.Duration) *lineModel {
	cfg.DeliverSubject, cfg.Heartbeat, cfg.FlowControl = "d", time.Second, true
	m := &lineModel{bench: newBench(t, cfg), rate: rate, trip: int64(trip), response: func() []int64 { return []int64{0} }}
	payload := make([]byte, slices.Max(sizes))
	for _, size := range sizes {
		if _, err := m.msgs.Append(&store.Message{Subject: []byte("s"), Payload: payload[:size], Time: m.now}); err != nil {
			t.Fatal(err)
		}
	}
	m.c = New(Options{Name: "C", Config: m.c.Config(), Start: m.c.Start(), Messages: &m.msgs.Queries, State: m.state, Port: m}, m.now)
	m.now += m.trip
	return m
}

func (m *lineModel) Deliver(d *Delivery) {
	if m.sent++; d.Message.Seq != m.sent {
		m.t.Fatalf("delivery %d has message %d", m.sent, d.Message.Seq)
	}
	m.free = max(m.free, m.now) + int64(len(d.Message.Payload)+len(d.Ack))*1e9/m.rate
	m.waits = append(m.waits, time.Duration(m.free-m.now+m.trip))
}

func (m *lineModel) Tell(s *Status) {
	a := modelResponse{subject: s.Reply, upTo: uint64(m.sent)}
	if s.Reply == "" {
		a = modelResponse{subject: s.Stalled}
	}
	switch {
	case a.subject == "":
	case m.blocks:
		m.told = append(m.told, a)
	default:
		m.plan(a)
	}
}

// send runs the consumer, and ends the block.
func (m *lineModel) send() {
	m.run()
	for _, a := range m.told {
		m.plan(a)
	}
	m.told = nil
}

// plan has the subscriber respond when it has got all that was sent so far.
func (m *lineModel) plan(a modelResponse) {
	for _, delay := range m.response() {
		a.at = max(m.free, m.now) + m.trip + delay
		i := len(m.responses)
		for i > 0 && m.responses[i-1].at > a.at {
			i--
		}
		m.responses = slices.Insert(m.responses, i, a)
	}
}

// copyAll returns the time that the copy needs. It fails if the consumer sends nothing for a minute although the line is empty.
func (m *lineModel) copyAll() time.Duration {
	m.t.Helper()
	_, last := m.msgs.Bounds()
	began := m.now
	m.free = began
	m.c.clients.Interest(true, 0, m.now)
	for m.send(); m.sent < last; m.send() {
		p := &m.c.clients.push
		if m.now > m.free+int64(time.Minute) {
			m.t.Fatalf("the copy stops after %d of %d messages: window %d, under way %d", m.sent, last, p.window, p.underWay)
		}
		next := m.c.NextTick(m.now)
		if len(m.responses) == 0 || m.responses[0].at > next {
			m.now = max(m.now, next)
			m.c.Tick(m.now)
			continue
		}
		a := m.responses[0]
		m.now, m.responses = max(m.now, a.at), m.responses[1:]
		m.c.FlowControl(a.subject, a.upTo, m.now)
	}
	return time.Duration(m.free - began)
}

// A copy ends with any sizes of messages on any line, also if responses are late, lost, repeated or out of order.
func TestCopyAlwaysEnds(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 0))
		cfg, largest := Config{Ack: AckNone, Paced: seed%8 != 0}, 1<<(8+r.IntN(10))
		if r.IntN(3) == 0 {
			cfg.Ack, cfg.MaxAckPending = AckFlow, 1<<r.IntN(10)
		}
		sizes := make([]int, 20+r.IntN(100))
		for i := range sizes {
			sizes[i] = r.IntN(largest) >> (r.IntN(2) * r.IntN(10))
		}
		m := newLineModel(t, cfg, sizes, 1<<(12+r.IntN(20)), time.Microsecond<<r.IntN(21))
		m.response = func() (delays []int64) {
			for range []int{0, 1, 1, 1, 1, 1, 1, 2}[r.IntN(8)] {
				delays = append(delays, r.Int64N(1<<(10+r.IntN(23))))
			}
			return delays
		}
		m.blocks = r.IntN(2) == 0
		t.Logf("seed %d", seed)
		m.copyAll()
	}
}

// A copy fills a thin line, with or without compression, and a request over that line waits for half a second at most.
func TestCopyFillsAThinLine(t *testing.T) {
	const count, size, rate = 300, 4 << 10, 125_000
	for _, blocks := range []bool{false, true} {
		m := newLineModel(t, Config{Ack: AckNone, Paced: true}, slices.Repeat([]int{size}, count), rate, 100*time.Millisecond)
		m.blocks = blocks
		share := count * size / (rate * m.copyAll().Seconds())
		if longest := slices.Max(m.waits); share < 0.9 || longest > 500*time.Millisecond {
			t.Errorf("blocks %v: the copy has %.0f %% of the line, and a request takes up to %v", blocks, 100*share, longest)
		}
	}
}

// A response may leave more under way than the window allows. No message leaves then, so none can bring the next request.
func TestResponseThatLeavesTheWindowFull(t *testing.T) {
	for _, paced := range []bool{false, true} {
		newLineModel(t, Config{Ack: AckNone, Paced: paced}, []int{1 << 20, 5 << 20, 1}, 1e9, time.Millisecond).copyAll()
	}
}
