package delivery

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"peregrine/account"
)

// notebook notes what a ledger hears.
type notebook struct {
	mu   sync.Mutex
	left map[string][]int32 // by subject and group
	done chan struct{}      // gets a value when all members of the group have left
}

func (*notebook) Drain(*Dispatcher) {}

func (*notebook) Joined(*Dispatcher, string, string) {}

func (b *notebook) Left(_ *Dispatcher, subject, queue string, count int32) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.left[subject+" "+queue] = append(b.left[subject+" "+queue], count)
	n := int32(0)
	if subject == "s.group" {
		for _, c := range b.left[subject+" "+queue] {
			n += c
		}
		if n == 3*dropBatch {
			b.done <- struct{}{}
		}
	}
}

// A client ends with many members of a queue group. The ledgers hear of that once, not of each member, and that of the account
// which exports the subject, too.
func TestGroupLeavesAtOnce(t *testing.T) {
	from, to := account.NewDefinition("A"), account.NewDefinition("B")
	from.Exports = []account.Export{{Subject: "s.>"}}
	to.Imports = []account.Import{{Account: "A", Subject: "s.>"}}
	h := newHouse(t, from, to)
	exporter, importer := &notebook{left: map[string][]int32{}, done: make(chan struct{}, 1)},
		&notebook{left: map[string][]int32{}, done: make(chan struct{}, 1)}
	ExchangeOf(h.accounts["A"]).ledger, ExchangeOf(h.accounts["B"]).ledger = exporter, importer
	for _, d := range h.hub.Dispatchers() {
		d.Loop.Post(func() {}) // the race detector sees no order in a socket
	}
	p := h.connect("B")
	var lines strings.Builder
	for i := range 3 * dropBatch {
		fmt.Fprintf(&lines, "SUB s.group g %d\r\n", i)
	}
	p.send(lines.String())
	p.sync()
	if err := p.Close(); err != nil {
		t.Fatal(err)
	}
	for _, b := range []*notebook{importer, exporter} {
		recv(t, b.done)
		b.mu.Lock()
		if got := b.left["s.group g"]; !slices.Equal(got, []int32{3 * dropBatch}) {
			t.Errorf("members have left in steps of %v", got)
		}
		b.mu.Unlock()
	}
}

// slowLedger needs the rest of a turn for each subscription that ends.
type slowLedger struct{ turns chan int64 }

func (slowLedger) Drain(*Dispatcher) {}

func (slowLedger) Joined(*Dispatcher, string, string) {}

func (l slowLedger) Left(d *Dispatcher, _, _ string, _ int32) {
	for !d.Loop.Overdue() {
	}
	l.turns <- d.Loop.Now()
}

// The end of one subscription takes long if many links have to hear of it.
func TestLeavingClientStopsAtTheEndOfATurn(t *testing.T) {
	const each = 4
	h, ledger := newHouse(t), slowLedger{make(chan int64, 2*each)}
	ExchangeOf(h.accounts["A"]).ledger = ledger
	for _, d := range h.hub.Dispatchers() {
		d.Loop.Post(func() {}) // the race detector sees no order in a socket
	}
	p := h.connect("A")
	for i := range each {
		p.send(fmt.Sprintf("SUB plain.%d p%[1]d\r\nSUB group.%[1]d g g%[1]d\r\n", i))
	}
	p.sync()
	if err := p.Close(); err != nil {
		t.Fatal(err)
	}
	turns := map[int64]bool{}
	for range 2 * each {
		turns[recv(t, ledger.turns)] = true
	}
	if len(turns) != 2*each {
		t.Errorf("%d slow subscriptions have ended in %d turns", 2*each, len(turns))
	}
}
