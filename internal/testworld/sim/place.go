package sim

import (
	"time"

	"peregrine/internal/testworld/sim/virtual"
)

// watchPlace restores the points of the backup during the run, before pruning takes them.
func (w *world) watchPlace() {
	place := w.settings.Place
	if place == nil {
		return
	}
	place.MayKill = func() bool { return !w.healing && w.s.Now() >= w.sparedUntil }
	w.s.Spawn("backup", func() {
		for {
			w.s.Sleep(2 * time.Second)
			w.checkPlace(false)
		}
	})
}

func (w *world) checkPlace(all bool) {
	w.settings.Place.Check(all)
	if !w.plan.Wipes && w.settings.SyncInterval == 0 {
		w.settings.Place.CheckOrder()
	}
}

// awaitBackup ends the faults of the place. The backup must then reach the present state of all streams.
func (w *world) awaitBackup() {
	place := w.settings.Place
	if place == nil {
		return
	}
	place.Heal()
	for end := w.s.Now() + int64(virtual.Patience); ; w.s.Sleep(time.Second) {
		if difference := place.Behind(w.nodes); difference == "" {
			break
		} else if w.s.Now() > end {
			w.s.Abort(virtual.Stalled, "the backup does not catch up: %s", difference)
		}
	}
	w.checkPlace(true)
}
