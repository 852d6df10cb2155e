package delivery

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"peregrine/account"
)

// fakeLink is a link that notes what it would send.
type fakeLink struct {
	mu      sync.Mutex
	current *Message
	parts   []string
	sent    []string
}

func (*fakeLink) Admits(*Message, *Account, *Subscription) bool { return true }

func (p *fakeLink) Receive(d *Dispatcher, m *Message, sub *Subscription) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.current != m {
		p.current, p.parts = m, []string{string(m.Subject)}
		d.AtMessageEnd(m, func() {
			p.mu.Lock()
			defer p.mu.Unlock()
			slices.Sort(p.parts[1:])
			p.sent = append(p.sent, fmt.Sprintf("%q", p.parts))
			p.current = nil
		})
	}
	p.parts = append(p.parts, sub.Queue)
	return true
}

func (p *fakeLink) take() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	sent := p.sent
	p.sent = nil
	return sent
}

// A message of a stream import crosses a link once, although several subscriptions of the other server match it. The exporting account
// knows how many subscribers there are.
func TestBridge(t *testing.T) {
	from, to := account.NewDefinition("A"), account.NewDefinition("B")
	from.Exports = []account.Export{{Subject: "s.>"}}
	to.Imports = []account.Import{{Account: "A", Subject: "s.>", Prefix: "p"}}
	h := newHouse(t, from, to)
	link, d, told := new(fakeLink), h.hub.Dispatchers()[0], make(map[string]int32)
	onLoop := func(f func()) {
		done := make(chan struct{})
		d.Loop.Post(func() { f(); close(done) })
		recv(t, done)
	}
	b := NewBridge(d, h.accounts["B"], link, func(acc *Account, subject, queue string, weight int32) {
		told[acc.Name+" "+subject+" "+queue] = weight
	})
	interest := []struct {
		subject, queue string
		weight         int32
	}{{"p.s.a", "", 1}, {"p.>", "", 1}, {"p.s.a", "g", 3}, {"p.s.*", "h", 1}, {"other", "", 1}}
	onLoop(func() {
		b.Renew(d, func(func(string, string, int32)) {})
		for _, i := range interest {
			b.Set(d, i.subject, i.queue, i.weight)
		}
	})
	want := map[string]int32{"A s.a ": 1, "A s.> ": 1, "A s.a g": 3, "A s.* h": 1}
	if fmt.Sprint(told) != fmt.Sprint(want) {
		t.Errorf("the exporter has %v, want %v", told, want)
	}
	p := h.connect("A")
	publish := func(want ...string) {
		t.Helper()
		p.send("PUB s.a 1\r\nx\r\nPUB s.a 1\r\nx\r\n")
		p.sync()
		if got := link.take(); !slices.Equal(got, want) {
			t.Errorf("sent %v, want %v", got, want)
		}
	}
	publish(`["p.s.a" "" "" "g" "h"]`, `["p.s.a" "" "" "g" "h"]`)
	onLoop(func() { b.Set(d, "p.>", "", 0); b.Set(d, "p.s.a", "g", 2); b.Set(d, "p.s.*", "h", 0) })
	publish(`["p.s.a" "" "g"]`, `["p.s.a" "" "g"]`)
	if told["A s.a g"] != 2 || told["A s.> "] != 0 {
		t.Errorf("the exporter has %v after changes", told)
	}

	// The import ends.
	to = account.NewDefinition("B")
	book := account.NewBook(nil)
	if problems := book.Set(from, to); len(problems) > 0 {
		t.Fatal(account.Fold(problems))
	}
	ExchangeOf(h.accounts["B"]).Connect(book.Links("B"), func(name string) *Exchange { return ExchangeOf(h.accounts[name]) })
	onLoop(func() {
		b.Renew(d, func(set func(string, string, int32)) { set("p.s.a", "", 1); set("p.s.a", "g", 2) })
	})
	publish()
	for what, n := range told {
		if n != 0 {
			t.Errorf("%d subscribers to %s remain", n, what)
		}
	}
}

// A trace names a stream import once, although the importing account has a client and a link.
func TestBridgeRepeatsNoTraceEvent(t *testing.T) {
	from, to := account.NewDefinition("A"), account.NewDefinition("B")
	from.Exports = []account.Export{{Subject: "s"}}
	to.Imports = []account.Import{{Account: "A", Subject: "s"}}
	h := newHouse(t, from, to)
	d, done := h.hub.Dispatchers()[0], make(chan struct{})
	b := NewBridge(d, h.accounts["B"], new(fakeLink), func(*Account, string, string, int32) {})
	d.Loop.Post(func() {
		b.Renew(d, func(set func(string, string, int32)) { set("s", "", 1) })
		close(done)
	})
	recv(t, done)
	c, p := h.connect("B"), h.connect("A")
	c.send("SUB s 1\r\n")
	c.sync()
	const header = "NATS/1.0\r\nNats-Trace-Dest: t\r\n\r\n"
	p.send(fmt.Sprintf("SUB t 1\r\nHPUB s %d %[1]d\r\n%s\r\n", len(header), header))
	p.line() // MSG
	if report := p.line(); strings.Count(report, `"type":"se"`) != 1 {
		t.Errorf("the trace is %s", report)
	}
}
