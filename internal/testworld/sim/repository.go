package sim

import (
	"time"

	"peregrine/internal/testworld/sim/virtual"
)

// watchRepository restores the points of the backup during the run, before pruning takes them.
func (w *world) watchRepository() {
	repository := w.settings.Repository
	if repository == nil {
		return
	}
	repository.MayKill = func() bool { return !w.healing && w.s.Now() >= w.sparedUntil }
	w.s.Spawn("backup", func() {
		for {
			w.s.Sleep(2 * time.Second)
			w.checkRepository(false)
		}
	})
}

func (w *world) checkRepository(all bool) {
	w.settings.Repository.Check(all)
	if !w.plan.Wipes && w.settings.SyncInterval == 0 {
		w.settings.Repository.CheckOrder()
	}
}

// awaitBackup ends the faults of the place. The backup must then reach the present state of all streams.
func (w *world) awaitBackup() {
	repository := w.settings.Repository
	if repository == nil {
		return
	}
	repository.Heal()
	for end := w.s.Now() + int64(virtual.Patience); ; w.s.Sleep(time.Second) {
		if difference := repository.Behind(w.nodes); difference == "" {
			break
		} else if w.s.Now() > end {
			w.s.Abort(virtual.Stalled, "the backup does not catch up: %s", difference)
		}
	}
	w.checkRepository(true)
}
