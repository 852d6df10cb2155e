package delivery

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"peregrine/account"
	"peregrine/internal/testworld/poll"
)

func newDefinition(name string) *account.Definition { return account.NewDefinition(name) }

// counter counts what it receives.
type counter struct{ n int }

func (c *counter) Receive(*Dispatcher, *Message, *Subscription) bool { c.n++; return true }

// stream collects what one turn of a loop gives it and hands that over in one go, as a
// stream does.
type stream struct {
	turns [2][]string // by loop, owned by it
	max   int         // messages before it is full; 0 is never

	mu     sync.Mutex // guards the rest
	stored []string
	hands  int
	full   *Origin // that is held since a turn that has ended
}

func (s *stream) Receive(d *Dispatcher, m *Message, _ *Subscription) bool {
	turn, from := &s.turns[d.Index], m.From
	if len(*turn) == 0 {
		d.AtTurnEnd(func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.hands++
			s.stored = append(s.stored, *turn...)
			if s.max > 0 && len(*turn) >= s.max {
				s.full = from
			}
			*turn = (*turn)[:0]
		})
	}
	header, payload := m.Content()
	*turn = append(*turn, fmt.Sprintf("%s %s %q %s", m.Subject, m.Reply, header, payload))
	if s.max > 0 && len(*turn) == s.max {
		from.Hold()
	}
	return true
}

func (s *stream) state() (stored []string, hands int, full *Origin) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stored, s.hands, s.full
}

func TestReceiverCollectsATurn(t *testing.T) {
	h := newHouse(t)
	s := new(stream)
	l, err := Listen(h.accounts["A"], "orders.*", "", s)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Listen(h.accounts["A"], "a..b", "", s); err == nil {
		t.Error("a subject that cannot be subscribed to was taken")
	}
	const n = 500
	p := h.connect("A")
	p.send(strings.Repeat("PUB orders.1 5\r\nhello\r\n", n) + "HPUB orders.2 ack 12 14\r\nNATS/1.0\r\n\r\nhi\r\n")
	p.sync()
	stored, hands, _ := s.state()
	if len(stored) != n+1 || stored[0] != `orders.1  "" hello` || stored[n] != `orders.2 ack "NATS/1.0\r\n\r\n" hi` {
		t.Errorf("%d messages, the first %q, the last %q", len(stored), stored[0], stored[len(stored)-1])
	}
	if hands > n/10 {
		t.Errorf("handed over %d times for %d messages", hands, n)
	}
	if got := InterestStats(h.accounts["A"]).Subscriptions; got != 0 {
		t.Errorf("%d subscriptions of clients", got)
	}
	l.Close()
	l.Close()
	p.send("SUB in 1\r\nPUB orders.1 in 0\r\n\r\n")
	p.expect("HMSG in 1 40 40", "NATS/1.0 503", "Nats-Subject: orders.1", "", "")
}

// A publisher whose receiver is full is not read, others are; when it goes on nothing
// is lost or changes places.
func TestHoldStopsOnePublisher(t *testing.T) {
	h := newHouse(t)
	s := &stream{max: 100}
	if _, err := Listen(h.accounts["A"], "orders", "", s); err != nil {
		t.Fatal(err)
	}
	p := h.connect("A")
	var out strings.Builder
	const n = 1050
	for i := range n {
		fmt.Fprintf(&out, "PUB orders 4\r\n%04d\r\n", i)
	}
	p.send(out.String() + "PING\r\n")
	for held := 0; ; {
		var full *Origin
		poll.Stepping(t, timeout, "the publisher is held, or all is stored", h.connect("A").sync, func() bool {
			var stored []string
			stored, _, full = s.state()
			return full != nil || len(stored) == n
		})
		if full == nil {
			if held < 3 {
				t.Errorf("held %d times", held)
			}
			break
		}
		held++
		others := h.connect("A") // on both loops
		others.sync()
		before, _, _ := s.state()
		others.sync()
		if after, _, _ := s.state(); len(after) != len(before) || len(after) == n {
			t.Fatalf("%d messages were stored, %d more while the publisher was held", len(before), len(after)-len(before))
		}
		s.mu.Lock()
		s.full = nil
		s.mu.Unlock()
		full.Dispatcher.Loop.Post(full.Release)
	}
	p.expect("PONG")
	stored, _, _ := s.state()
	for i, text := range stored {
		if want := fmt.Sprintf(`orders  "" %04d`, i); text != want {
			t.Fatalf("message %d is %q", i, text)
		}
	}
}

// A connection that ends while it is held needs no care: a late Release is harmless.
func TestHeldConnectionCloses(t *testing.T) {
	h := newHouse(t)
	s := &stream{max: 1}
	if _, err := Listen(h.accounts["A"], "orders", "", s); err != nil {
		t.Fatal(err)
	}
	p, other := h.connect("A"), h.connect("A")
	p.send("PUB orders 0\r\n\r\n")
	var full *Origin
	poll.Stepping(t, timeout, "the publisher is held", other.sync, func() bool { _, _, full = s.state(); return full != nil })
	loop := full.Dispatcher.Loop
	done := make(chan bool)
	loop.Post(func() { full.Conn.Abort(nil) })
	loop.Post(func() { full.Release(); close(done) })
	recv(t, done)
	other.sync()
}

// Interest in the answer to a request of another account is that of the asker.
func TestInterested(t *testing.T) {
	defA, defB := newDefinition("A"), newDefinition("B")
	defA.Exports = []account.Export{{Service: true, Subject: "work", Response: account.Streamed}}
	defB.Imports = []account.Import{{Service: true, Account: "A", Subject: "work"}}
	h := newHouse(t, defA, defB)
	a := h.accounts["A"]
	server, asker := h.connect("A"), h.connect("B")
	server.send("SUB work 1\r\n")
	server.sync()
	for subject, want := range map[string]bool{"work": true, "other": false} {
		if Interested(a, []byte(subject)) != want {
			t.Errorf("interest in %s is not %v", subject, want)
		}
	}
	asker.send("SUB in 1\r\nPUB work in 0\r\n\r\n")
	reply := []byte(server.request())
	if !Interested(a, reply) {
		t.Error("the asker waits, but nobody is interested")
	}
	asker.send("UNSUB 1\r\n")
	poll.Stepping(t, timeout, "nobody waits for the answer", asker.sync, func() bool { return !Interested(a, reply) })
}

// A chain of imports has a receiver only while its last account has one.
func TestServed(t *testing.T) {
	defA, defB, defC := newDefinition("A"), newDefinition("B"), newDefinition("C")
	defA.Exports = []account.Export{{Service: true, Subject: "a.*"}}
	defB.Imports = []account.Import{{Service: true, Account: "A", Subject: "a.*", Local: "b.*"}}
	defB.Exports = []account.Export{{Service: true, Subject: "b.*"}}
	defC.Imports = []account.Import{{Service: true, Account: "B", Subject: "b.*", Local: "c.*"}}
	h := newHouse(t, defA, defB, defC)
	server := h.connect("A")
	server.send("SUB a.1 1\r\nSUB a.2 group 2\r\n")
	server.sync()
	for subject, want := range map[string]bool{"c.1": true, "c.2": true, "c.3": false, "a.1": false} {
		if Served(h.accounts["C"], []byte(subject)) != want {
			t.Errorf("a receiver for %s: want %v", subject, want)
		}
	}
}

// farServer is a link that may be silent.
type farServer struct {
	link
	origin Origin
}

func (f *farServer) Link() *Origin                 { return &f.origin }
func (f *farServer) Unresponsive() bool            { return false }
func (f *farServer) Avoided(*Dispatcher, *Message) {}

// A request to a silent server is lost, so a source has to repeat it afterwards.
func TestSilentServerServesNothing(t *testing.T) {
	a, far := newHouse(t, newDefinition("A")).accounts["A"], new(farServer)
	for subject, group := range map[string]string{"$JS.plain.API.INFO": "", "$JS.queue.API.INFO": "q"} {
		l, err := Listen(a, subject, group, far)
		if err != nil {
			t.Fatal(err)
		}
		for _, silent := range []bool{true, false} {
			far.origin.silent.Store(silent)
			if Served(a, []byte(subject)) == silent {
				t.Errorf("%s: silent and served are both %v", subject, silent)
			}
		}
		l.Close()
	}
}

// link stands for several subscribers elsewhere. Each message goes there once, with the
// names of those who get it.
type link struct {
	to   []string
	sent []string
}

func (l *link) Receive(d *Dispatcher, m *Message, sub *Subscription) bool {
	if len(l.to) == 0 {
		d.AtMessageEnd(m, func() {
			slices.Sort(l.to)
			l.sent = append(l.sent, fmt.Sprintf("%s %s", m.Subject, strings.Join(l.to, "+")))
			l.to = l.to[:0]
		})
	}
	l.to = append(l.to, sub.Subject)
	return true
}

// A link sends a message once for all its subscribers, in the account of the publisher
// and in the one that a service import leads to.
func TestLinkSendsAMessageOnce(t *testing.T) {
	defA, defB := newDefinition("A"), newDefinition("B")
	defA.Exports = []account.Export{{Service: true, Subject: "s.>"}}
	defB.Imports = []account.Import{{Service: true, Account: "A", Subject: "s.>"}}
	h := newHouse(t, defA, defB)
	links := map[string]*link{}
	for name, acc := range h.accounts {
		l := new(link)
		for _, subject := range []string{"s.a", "s.*", ">", "q", "s.b"} {
			queue := ""
			if subject == "q" {
				subject, queue = "s.>", "q"
			}
			if _, err := Listen(acc, subject, queue, l); err != nil {
				t.Fatal(err)
			}
		}
		links[name] = l
	}
	p := h.connect("B")
	p.send("PUB s.a 0\r\n\r\nPUB x 0\r\n\r\nPUB s.b 0\r\n\r\n")
	p.sync()
	for _, d := range h.hub.Dispatchers() { // what the links have belongs to a loop
		done := make(chan bool)
		d.Loop.Post(func() { close(done) })
		recv(t, done)
	}
	if want := []string{"s.a >+s.*+s.>+s.a", "x >", "s.b >+s.*+s.>+s.b"}; !slices.Equal(links["B"].sent, want) {
		t.Errorf("B's link sent %q, want %q", links["B"].sent, want)
	}
	if want := []string{"s.a >+s.*+s.>+s.a", "s.b >+s.*+s.>+s.b"}; !slices.Equal(links["A"].sent, want) {
		t.Errorf("A's link sent %q, want %q", links["A"].sent, want)
	}
}
