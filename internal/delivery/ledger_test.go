package delivery

import (
	"fmt"
	"sync"
	"testing"

	"peregrine/account"
)

// sums is a ledger that counts subscriptions by subject.
type sums struct {
	mu    sync.Mutex
	of    map[string]int32
	early []string // subjects that have ended before they began
}

func (*sums) Drain(*Dispatcher) {}

func (s *sums) Joined(d *Dispatcher, subject, queue string) { s.Left(d, subject, queue, -1) }

func (s *sums) Left(_ *Dispatcher, subject, _ string, count int32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.of[subject] -= count; s.of[subject] < 0 {
		s.early = append(s.early, subject)
	}
}

// Dormant ledgers hear of nothing. After CountSubscriptions they have exactly the subscriptions that exist, although others
// begin and end meanwhile.
func TestCountSubscriptions(t *testing.T) {
	const owners, each = 4, 500
	for range 10 {
		ledger := &sums{of: make(map[string]int32)}
		hub := NewHub(HubConfig{Loops: 1, Dormant: true, NewLedger: func(*Account) Ledger { return ledger }})
		acc := hub.NewAccount(&account.Definition{Name: "A"})
		listen := func(subject string) *Listener {
			l, err := Listen(acc, subject, "", nil)
			if err != nil {
				t.Error(err)
			}
			return l
		}
		var old [owners][]*Listener
		for n := range owners * each {
			old[n%owners] = append(old[n%owners], listen(fmt.Sprint("old.", n)))
		}
		listen("stays")
		if len(ledger.of) > 0 {
			t.Fatal("a dormant ledger has entries")
		}
		var all sync.WaitGroup
		for _, own := range old {
			all.Go(func() {
				for _, l := range own {
					l.Close()
					listen("new")
				}
			})
		}
		hub.CountSubscriptions(func() []*Account { return []*Account{acc} })
		all.Wait()
		for subject, n := range ledger.of {
			if want := map[string]int32{"stays": 1, "new": owners * each}[subject]; n != want {
				t.Fatalf("%s: %d subscriptions, want %d", subject, n, want)
			}
		}
		if len(ledger.early) > 0 || ledger.of["stays"] != 1 {
			t.Fatalf("early ends: %v, the old subscription: %d", ledger.early, ledger.of["stays"])
		}
	}
}
