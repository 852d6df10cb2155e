package commitlog

import (
	"slices"
	"testing"
	"time"

	"peregrine/internal/testworld/seeds"
)

// notedTimer never fires, and notes its settings.
type notedTimer []time.Duration

func (n *notedTimer) Reset(d time.Duration) bool { *n = append(*n, d); return true }
func (n *notedTimer) Stop() bool                 { return true }

// A record does not wait for the timer of an idle log, which may be longer than the sync interval.
func TestRecordShortensTheTimer(t *testing.T) {
	const interval = 20 * time.Millisecond
	x := newExhibit(t, seeds.Of(t, 7), 3, false)
	x.options.SyncInterval, x.options.SettleAfter = interval, time.Second
	log, _, err := openCorrupt(x.disk, x.options)
	must(t, err)
	var timer notedTimer
	log.timer = &timer
	w := log.NewWriter(nil)
	owner := w.Owner(9)
	write := func() {
		var b Batch
		b.Add(owner, 1, []byte("record"))
		must(t, w.Append(&b))
		for log.Step() || log.Prepare() {
		}
	}
	write()
	log.onTimer()
	for log.Step() {
	}
	log.onTimer()
	if len(timer) == 0 || timer[len(timer)-1] != time.Second {
		t.Fatalf("the timer of the idle log: %v", timer)
	}
	timer = nil
	write()
	write()
	if !slices.Equal(timer, notedTimer{interval}) {
		t.Errorf("the timer was set to %v", timer)
	}
}
