package logins

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"peregrine/conformance/harness"
)

// The phases of a cell.
const (
	before = "before the reload"
	kept   = "kept over the reload"
	after  = "after the reload"
)

// cell is a place in the table of one setting.
type cell struct{ phase, way, caller string }

// outcome is what has become of a connection.
type outcome struct {
	account  string // "": refused or closed
	question string // what the auth callout service has seen; "": it was not asked
}

func (o outcome) String() string {
	if o.account == "" {
		return strings.TrimSpace("refused " + o.question)
	}
	return strings.TrimSpace("in " + o.account + " " + o.question)
}

// link stands for the account of a route or gateway.
const link = "all accounts"

func TestLoginTable(t *testing.T) {
	k := newKeys(t)
	var settings, cells, admitted, excused atomic.Int64
	t.Cleanup(func() {
		t.Logf("%d cells in %d settings: %d admit, %d differ for a listed reason",
			cells.Load(), settings.Load(), admitted.Load(), excused.Load())
	})
	all := k.settings()
	if os.Getenv("SOAK") == "" {
		if all = slices.DeleteFunc(all, func(s *setting) bool { return !s.sampled }); len(all) != len(sample) {
			t.Fatalf("%d of the %d settings of the sample exist", len(all), len(sample))
		}
	}
	for _, c := range all {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			want := fill(t, k, c, harness.Reference, nil)
			got := fill(t, k, c, harness.Peregrine, want)
			settings.Add(1)
			wrong := map[string][]string{} // the ways, by the rest of the message
			for at, ours := range got {
				cells.Add(1)
				if ours.account != "" {
					admitted.Add(1)
				}
				switch theirs := expected(want, at); {
				case ours.account == theirs.account && (ours.question == theirs.question || at.way == byHTTP.name):
				case isListed(c, want, at, ours):
					excused.Add(1)
				default:
					text := fmt.Sprintf("%q %s: %v; nats-server: %v", at.caller, at.phase, ours, theirs)
					wrong[text] = append(wrong[text], at.way)
				}
			}
			t.Logf("%d cells", len(got))
			for _, text := range slices.Sorted(maps.Keys(wrong)) {
				t.Errorf("%s; by %v", text, slices.Sorted(slices.Values(wrong[text])))
			}
		})
	}
}

// expected returns the outcome of nats-server that judges a cell.
func expected(want map[cell]outcome, at cell) outcome {
	if at.way == byHTTP.name {
		at.way = byWebSocket.name
	}
	return want[at]
}

// fill returns all cells of a setting for one seat. want are those of nats-server, if they are known.
func fill(t *testing.T, k *keys, c *setting, seat harness.Seat, want map[cell]outcome) map[cell]outcome {
	table := map[cell]outcome{}
	ok := t.Run(seat.String(), func(t *testing.T) {
		ways := slices.DeleteFunc(slices.Clone(c.ways), func(w way) bool { return w == byHTTP && seat == harness.Reference })
		s := start(t, k, c, seat, false)
		first := s.visitAll(before, ways)
		s.record(table, first)
		s.reload()
		s.record(table, s.revisit(first, want))
		s.record(table, s.visitAll(after, ways))
		if c.ways[0] == byClient {
			s = start(t, k, c, seat, true)
			s.record(table, s.visitAll(before, []way{inProcess}))
		}
	})
	if !ok {
		t.FailNow()
	}
	return table
}

// attempt is a visit with its result.
type attempt struct {
	cell
	*visit
	err error // nil: admitted
}

// visitAll lets every caller try every way. The connections stay open until the test ends.
//
// The first logins go one at a time. nats-server loads an account at its first login, and sets up MQTT's streams at the first one of
// MQTT. A second login meanwhile may miss a revocation, or lose a request to JetStream.
func (s *site) visitAll(phase string, ways []way) (all []*attempt) {
	var wg sync.WaitGroup
	room := make(chan struct{}, 100) // for logins at the same time; the backlog of a socket may be 128
	for n, w := range ways {
		for i, c := range s.setting.callers {
			if w.carries(c, s.setting.secure(w)) {
				v := &visit{way: w, name: fmt.Sprintf("%s-%d-%d", phase[:1], n, i)}
				a := &attempt{cell: cell{phase, w.name, c.name}, visit: v}
				all = append(all, a)
				room <- struct{}{}
				wg.Go(func() { a.err = v.timedLogin(s, c); <-room })
				if phase == before && (n == 0 || w.speaks == speaksMQTT) {
					wg.Wait()
				}
			}
		}
	}
	wg.Wait()
	s.t.Cleanup(func() {
		for _, a := range all {
			if a.conn != nil {
				a.conn.Close()
			}
		}
	})
	return all
}

// revisit finds out which of the admitted connections are still open.
func (s *site) revisit(first []*attempt, want map[cell]outcome) (all []*attempt) {
	var wg sync.WaitGroup
	for _, old := range first {
		if old.err != nil {
			continue
		}
		a := &attempt{cell: cell{kept, old.cell.way, old.caller}, visit: old.visit}
		all = append(all, a)
		accountIn := func(phase string) string { return expected(want, cell{phase, a.cell.way, a.caller}).account }
		switch {
		case a.visit.way != byHTTP:
			wg.Go(func() { a.err = a.ping() })
		case accountIn(before) != accountIn(after):
			wg.Go(a.awaitEnd)
		}
	}
	wg.Wait()
	return all
}

// record enters the outcomes of attempts.
func (s *site) record(table map[cell]outcome, attempts []*attempt) {
	accounts := s.accounts()
	for _, a := range attempts {
		var o outcome
		switch speaks := a.visit.way.speaks; {
		case undecided(a.err):
			s.t.Errorf("%v: %v", a.cell, a.err)
		case a.err != nil:
		case speaks == speaksRoute, speaks == speaksGateway:
			o.account = link
		case speaks == speaksLeaf:
			o.account = a.account
		default:
			if o.account = accounts[a.key()]; o.account == "" && (speaks != speaksHTTP || a.phase != kept) {
				s.t.Errorf("%v is admitted, but not listed", a.cell)
			}
		}
		if question, ok := s.questions.Load(a.key()); ok && a.phase != kept {
			o.question = question.(string)
		}
		table[a.cell] = o
	}
}
