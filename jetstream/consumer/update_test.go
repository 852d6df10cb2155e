package consumer

import (
	"testing"

	"peregrine/jetstream/store"
)

func TestNewFilterAppliesToTheNewestMessages(t *testing.T) {
	b := newBench(t, Config{}, "a.1", "b.1", "a.2", "b.2")
	refilter := func(filter string, want uint64) {
		t.Helper()
		cfg := *b.c.Config()
		cfg.Filter = store.NewFilter(filter)
		b.c.Update(&cfg, b.c.Start(), b.now)
		before := b.c.Info(b.now).NumPending
		b.restart()
		if after := b.c.Info(b.now).NumPending; before != want || after != want {
			t.Errorf("%s: %d messages are left, and %d after a restart, want %d", filter, before, after, want)
		}
	}
	b.start(Config{Filter: store.NewFilter("*.*")}, DeliverLastPerSubject)
	refilter("a.*", 2)
	b.c.Pull(&Request{To: "r", Batch: 9, NoWait: true}, b.now)
	b.run()
	refilter("*.*", 0)
}

func TestWiderFilterTakesOverAtTheNextMatch(t *testing.T) {
	f := func(pull bool, want uint64, subjects ...string) {
		t.Helper()
		for _, restart := range []bool{false, true} {
			b := newBench(t, Config{Filter: store.NewFilter("a")}, subjects...)
			if pull {
				b.c.Pull(&Request{To: "r", Batch: 1, NoWait: true}, b.now)
				b.run()
			}
			if restart {
				b.restart()
			}
			cfg := *b.c.Config()
			cfg.Filter = store.NewFilter("*")
			b.c.Update(&cfg, b.c.Start(), b.now)
			if got := b.c.Info(b.now).NumPending; got != want {
				t.Errorf("restart %v: %d messages are left, want %d", restart, got, want)
			}
		}
	}
	f(true, 0, "a", "b", "b")
	f(true, 2, "a", "b", "a", "b")
	f(true, 0, "b", "b", "b")
	f(false, 3, "b", "b", "b")
}
