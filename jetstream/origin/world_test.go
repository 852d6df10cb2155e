package origin

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/seeds"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/progress"
	"peregrine/sublist"
)

// world is an origin with its API, a link, and a network between them that loses what it
// likes.
type world struct {
	t      *testing.T
	random *rand.Rand
	now    int64
	link   *Link
	loss   int // one message of so many is lost; 0 for none

	// The origin.
	msgs     []stored
	last     uint64
	identity string
	level    int
	missing  bool
	floods   bool // it does not pace its deliveries
	electing int  // so many requests find no leader
	consumer *consumer

	// The stream that copies.
	mirror   bool
	copies   []stored
	end      uint64    // its last sequence
	newest   time.Time // of its last message
	full     bool
	refuses  string // a subject
	listens  string
	requests []request
	asked    []int64
	sent     []string
	wire     []func()
}

type stored struct {
	seq              uint64
	subject, payload string
	header           string
}

type request struct {
	number  int
	subject string
	header  string
	body    api.CreateConsumerRequest
}

type consumer struct {
	name, deliver string
	filters       []string
	next, count   uint64
	beat          int64
}

func newWorld(t *testing.T, seed uint64, source *api.StreamSource, mirror bool) *world {
	w := &world{t: t, random: rand.New(rand.NewPCG(seed, 9)), now: 1e18, mirror: mirror, identity: "one", level: 5}
	w.begin(Options{Source: source})
	return w
}

func (w *world) begin(o Options) {
	w.t.Helper()
	o.Mirror, o.Stream, o.Account, o.Port, o.Random = w.mirror, "COPY", "A", w, w.random.Uint64
	w.asked = nil
	var err error
	if w.link, err = New(o, w.now); err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) Listen(subject string) { w.listens = subject }

func (w *world) Send(subject string, header []byte) {
	w.sent = append(w.sent, subject+" "+string(header))
}

func (w *world) Advance(seq uint64) { w.end = max(w.end, seq) }

func (w *world) State() api.StreamState {
	return api.StreamState{Msgs: uint64(len(w.copies)), FirstSeq: min(w.end, 1), LastSeq: w.end, LastTime: w.newest}
}

func (w *world) Copy(c *Copy) Result {
	if w.full || string(c.Subject) == w.refuses {
		return Refused
	}
	w.end++
	if w.mirror {
		w.end = c.Seq
	}
	w.copies = append(w.copies, stored{c.Seq, string(c.Subject), string(c.Payload), string(c.Header)})
	return Stored
}

func (w *world) Ask(number int, subject string, header, body []byte) {
	if n := len(w.asked); number > 0 && w.level == 5 && n > 2 && w.now-w.asked[n-3] < requestRest {
		w.t.Fatalf("four requests within %v", time.Duration(w.now-w.asked[n-3]))
	}
	r := request{number: number, subject: subject, header: string(header)}
	if len(body) > 0 {
		if err := json.Unmarshal(body, &r.body); err != nil {
			w.t.Fatal(err)
		}
	}
	w.requests = append(w.requests, r)
	if number > 0 {
		w.asked = append(w.asked, w.now)
	}
	w.carry(func() { w.answer(r) })
}

// carry has something arrive later, or never.
func (w *world) carry(arrive func()) {
	if w.loss == 0 || w.random.IntN(w.loss) > 0 {
		w.wire = append(w.wire, arrive)
	}
}

func (w *world) answer(r request) {
	var a api.ConsumerInfoResponse
	c := r.body.Config
	asked := 0
	if i := strings.Index(r.header, "Level: "); i >= 0 {
		asked = int(r.header[i+7] - '0')
	}
	switch {
	case w.electing > 0:
		w.electing--
		a.Error = api.ErrClusterNotAvail.Err()
	case w.missing:
		a.Error = api.ErrStreamNotFound.Err()
	case asked > w.level:
		a.Error = api.ErrRequiredApiLevel.Err()
	case strings.Contains(r.header, "Identity: ") && !strings.Contains(r.header, "Identity: \r") &&
		!strings.Contains(r.header, "Identity: "+w.identity):
		a.Error = api.ErrConsumerStreamIdentityMismatch.With("x")
	default:
		from := max(c.OptStartSeq, 1)
		filters := c.FilterSubjects
		if c.FilterSubject != "" {
			filters = []string{c.FilterSubject}
		}
		w.consumer = &consumer{name: c.Name, deliver: c.DeliverSubject, next: from, filters: filters, beat: w.now}
		a.ConsumerInfo = &api.ConsumerInfo{Name: c.Name, Config: &c, Delivered: api.SequenceInfo{Stream: from - 1}}
		for _, m := range w.msgs {
			if m.seq >= from && w.consumer.wants(m.subject) {
				a.NumPending++
			}
		}
	}
	body, _ := json.Marshal(&a)
	header := "NATS/1.0\r\nNats-Stream-Identity: " + w.identity + "\r\n"
	if !w.floods {
		header += progress.PaceHeader + ": 1\r\n"
	}
	w.carry(func() { w.link.Answered(r.number, []byte(header+"\r\n"), body, w.now) })
}

func (w *world) publish(subject string) {
	w.last++
	w.msgs = append(w.msgs, stored{seq: w.last, subject: subject, payload: fmt.Sprint("m", w.last)})
}

func (c *consumer) wants(subject string) bool {
	return len(c.filters) == 0 || slices.ContainsFunc(c.filters, func(f string) bool { return sublist.SubsetMatch(subject, f) })
}

// deliver sends what the consumer has, a few messages at a time, and heartbeats.
func (w *world) deliver() {
	c := w.consumer
	if c == nil {
		return
	}
	send := func(subject, reply, header, payload string) {
		w.carry(func() {
			if w.listens == c.deliver {
				w.link.Received(&Message{[]byte(subject), []byte(reply), []byte(header), []byte(payload)}, w.now)
			}
		})
	}
	left := 0
	for _, m := range w.msgs {
		if m.seq < c.next || !c.wants(m.subject) {
			continue
		}
		if left++; left > 5 {
			continue
		}
		c.next = m.seq + 1
		c.count++
		send(m.subject, fmt.Sprintf("$JS.ACK.O.%s.1.%d.%d.%d.%d", c.name, m.seq, c.count, m.seq*1000, 0), m.header, m.payload)
	}
	if w.now-c.beat >= 1e9 {
		c.beat = w.now
		send(c.deliver, "", fmt.Sprintf("NATS/1.0 100 Idle Heartbeat\r\nNats-Last-Consumer: %d\r\n\r\n", c.count), "")
	}
}

// run lets time pass.
func (w *world) run(d time.Duration) {
	for end := w.now + int64(d); w.now < end; w.now += 1e8 {
		w.deliver()
		wire := w.wire
		w.wire = nil
		for _, arrive := range wire {
			arrive()
		}
		w.link.Tick(w.now)
	}
}

// whole checks that all messages are copied that are still there, each once and in order.
func (w *world) whole() {
	w.t.Helper()
	have := make(map[uint64]bool)
	for i, c := range w.copies {
		if i > 0 && c.seq <= w.copies[i-1].seq {
			w.t.Fatalf("%d is copied behind %d", c.seq, w.copies[i-1].seq)
		}
		have[c.seq] = true
	}
	for _, m := range w.msgs {
		if !have[m.seq] {
			w.t.Fatalf("%d is missing of %d, the link is at %d", m.seq, len(w.msgs), w.link.Seq())
		}
	}
}

// Whatever the network loses and however often either side begins anew, every message that
// stays at the origin is copied once and in order.
func TestNothingIsLost(t *testing.T) {
	seeds.Each(t, 60, func(t *testing.T, seed uint64) {
		source := &api.StreamSource{Name: "O"}
		w := newWorld(t, seed, source, seed%2 == 0)
		w.loss = 5 + w.random.IntN(50)
		for range 300 {
			switch w.random.IntN(12) {
			case 0:
				w.consumer = nil // the origin's server was killed
			case 1:
				w.begin(Options{Source: source, Seq: w.link.Seq(), Identity: w.link.Identity()})
			case 2:
				w.full = !w.full
			case 3:
				w.missing = w.random.IntN(3) == 0
			case 4:
				if len(w.msgs) > 0 {
					i := w.random.IntN(len(w.msgs))
					w.msgs = slices.Delete(w.msgs, i, i+1)
				}
			default:
				for range w.random.IntN(10) {
					w.publish("a")
				}
			}
			w.run(time.Duration(w.random.IntN(3000)) * time.Millisecond)
		}
		w.loss, w.full, w.missing = 0, false, false
		w.run(5 * time.Minute)
		w.whole()
		if !w.link.Caught() || w.link.Info(w.now).Error != nil {
			t.Errorf("%+v", w.link.Info(w.now))
		}
	})
}
