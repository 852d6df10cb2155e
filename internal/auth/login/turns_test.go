package login

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"peregrine/account"
	"peregrine/internal/testworld/poll"
)

// order returns the names of checks in the order in which they get their turn. A
// check whose user name begins with "bad" fails; the session of one that begins with "gone"
// has ended.
func order(f *failures, names ...string) (out []string) {
	q := &turns{failures: f, max: 1}
	for _, name := range names {
		address, user, _ := strings.Cut(name, "/")
		all, named := f.of(netip.MustParseAddr(address), user)
		gone := new(atomic.Bool)
		gone.Store(strings.HasPrefix(user, "gone"))
		q.waiting = append(q.waiting, &check{
			all: all, named: named, gone: gone,
			run: func() {
				out = append(out, name)
				if strings.HasPrefix(user, "bad") {
					all.fail(f.now())
					named.fail(f.now())
				}
			},
		})
	}
	for k := q.choose(); k != nil; k = q.choose() {
		k.run()
	}
	return out
}

func TestWhoseTurnItIs(t *testing.T) {
	const attacker, other = "10.0.0.1", "10.0.0.2"
	flood := func(address, user string) (names []string) {
		for i := range 40 {
			names = append(names, strings.ReplaceAll(address+"/"+user, "#", fmt.Sprint(i)))
		}
		return names
	}
	for _, c := range []struct {
		name   string
		flood  []string
		honest string
		at     int // checks of the flood that wait longer than the honest client
	}{
		{"another address", flood(attacker, "bad#"), other + "/me", 20},
		{"the same address", flood(attacker, "bad"), attacker + "/me", 20},
		{"the same address, many names", flood(attacker, "bad#"), attacker + "/me", 40},
		{"a network of IPv6", flood("2001:db8::#", "bad#"), "2001:db8:0:1::1/me", 20},
	} {
		got := order(newFailures(), slices.Insert(c.flood, c.at, c.honest)...)
		if len(got) != len(c.flood)+1 {
			t.Fatalf("%s: %d checks ran, want %d", c.name, len(got), len(c.flood)+1)
		}
		if i := slices.Index(got, c.honest); i > 1 {
			t.Errorf("%s: %d checks went before the one of an honest client", c.name, i)
		}
	}
	if got := order(newFailures(), attacker+"/gone", attacker+"/me"); !slices.Equal(got, []string{attacker + "/me"}) {
		t.Errorf("%q ran although the first session has ended", got)
	}
	// One that keeps coming last does not pass the others for ever.
	got := order(newFailures(), flood(attacker, "me#")...)
	if got[0] != attacker+"/me0" && got[1] != attacker+"/me0" {
		t.Errorf("the oldest comes after %q", got[:2])
	}
}

// An address that fails again and again has few checks under way, others as many as
// there may be.
func TestFailingAddressesRunFew(t *testing.T) {
	f := newFailures()
	q := &turns{failures: f, max: 100}
	bad, good := new(failure), new(failure)
	for range failuresTolerated {
		bad.fail(f.now())
	}
	release := make(chan struct{})
	started := make(chan *failure, 100)
	add := func(of *failure) {
		q.add(&check{
			all: of, named: of, gone: new(atomic.Bool), there: func() bool { return true },
			run: func() { started <- of; <-release },
		})
	}
	for range 2 * checksOfFailing {
		add(bad)
	}
	for range checksOfFailing {
		if <-started != bad {
			t.Fatal("unexpected check")
		}
	}
	workers := func() int {
		q.mu.Lock()
		defer q.mu.Unlock()
		return q.workers
	}
	if !poll.Within(2*time.Minute, time.Millisecond, func() bool { return workers() == checksOfFailing }) {
		t.Fatal("workers without a check do not end")
	}
	for range 2 * checksOfFailing {
		add(good)
	}
	for range 2 * checksOfFailing {
		if <-started != good {
			t.Fatal("a check of the failing address began although enough of them run")
		}
	}
	close(release)
	for range checksOfFailing {
		if <-started != bad {
			t.Fatal("unexpected check")
		}
	}
}

func TestFailuresAreForgotten(t *testing.T) {
	var e failure
	for range 8 {
		e.fail(100)
	}
	for _, c := range []struct{ at, want uint32 }{{100, 8}, {100 + failureHalfLife, 4}, {100 + 4*failureHalfLife, 0}, {1 << 31, 0}} {
		if got := e.count(c.at); got != c.want {
			t.Errorf("at %d: %d failures count, want %d", c.at, got, c.want)
		}
	}
	f := newFailures()
	here := netip.MustParseAddr("10.0.0.1")
	for range 8 {
		f.note(here, "x", true)
	}
	f.note(here, "y", false)
	if all, named := f.of(here, "x"); all.count(f.now()) != 4 || named.count(f.now()) != 8 {
		t.Errorf("after a success of another name %d failures of the address count and %d of the name", all.count(f.now()), named.count(f.now()))
	}
	for i := range uint32(originsMax + 10) {
		all, _ := f.of(netip.AddrFrom4([4]byte{10, byte(i >> 16), byte(i >> 8), byte(i)}), "x")
		all.fail(f.now())
	}
	if n := len(f.known); n > originsMax+2 {
		t.Errorf("%d origins are remembered, at most %d should be", n, originsMax)
	}
}

// A flood of signatures from one address delays those of others by one for each worker.
// Clients that have left cost nothing.
func TestProofsTakeTurns(t *testing.T) {
	const workers = 2
	p := proofs{workers: func() int { return workers }, yieldThread: func() {}}
	from := func(address string) *decision {
		return &decision{client: &account.Client{Peer: netip.AddrPortFrom(netip.MustParseAddr(address), 1)}}
	}
	busy, release := make(chan struct{}), make(chan struct{})
	for range workers {
		p.do(from("10.0.0.1"), func() { busy <- struct{}{}; <-release })
		<-busy
	}
	var begun, held atomic.Int32
	served, all := make(chan struct{}), make(chan struct{}, 100)
	serve := sync.OnceFunc(func() { close(served) })
	for i := range 100 {
		l := from("10.0.0.1")
		l.gone.Store(i%2 == 0)
		p.do(l, func() {
			if l.gone.Load() {
				t.Error("a client that has left costs a signature")
			}
			if begun.Add(1) > 2*workers { // the next turn is of the other address
				if held.Add(1) == workers {
					select {
					case <-served:
					default:
						t.Error("all workers are busy with the flood")
						serve()
					}
				}
				<-served
				held.Add(-1)
			}
			all <- struct{}{}
		})
	}
	p.do(from("10.0.0.2"), serve)
	close(release)
	<-served
	for range 50 {
		<-all
	}
}

// Only a worker of its own queue finds a check that has had to wait, so the checks of another queue must not hold it back.
func TestChecksOfAnotherQueueHoldNoCheckBack(t *testing.T) {
	f := newFailures()
	all, named := f.of(netip.MustParseAddr("127.0.0.1"), "u")
	for range failuresTolerated {
		all.fail(f.now())
	}
	queued := func(q *turns) *check {
		q.fresh, q.workers = []*check{{all: all, named: named, gone: new(atomic.Bool)}}, q.workers+1
		return q.next()
	}
	callouts, lookups := &turns{failures: f}, &turns{failures: f}
	for range checksOfFailing {
		queued(callouts)
	}
	if queued(callouts) != nil {
		t.Error("an address with many failures has no limit")
	}
	if queued(lookups) == nil {
		t.Error("a look-up waits for questions to a service")
	}
}
