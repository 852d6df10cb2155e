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
		before := b.c.Info(b.now).Rest
		b.restart()
		if after := b.c.Info(b.now).Rest; before != want || after != want {
			t.Errorf("%s: %d messages are left, and %d after a restart, want %d", filter, before, after, want)
		}
	}
	b.start(Config{Filter: store.NewFilter("*.*")}, DeliverLastPerSubject)
	refilter("a.*", 2)
	b.c.Pull(&Request{To: "r", Batch: 9, NoWait: true}, b.now)
	b.run()
	refilter("*.*", 0)
}
