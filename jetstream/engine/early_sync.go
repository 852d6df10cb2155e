package engine

import "slices"

// earlySyncs is the part of a shard that ends a sync interval early when something is waiting for an fsync.
type earlySyncs struct {
	waiters []syncWaiter // oldest first
}

// syncWaiter is a call of AfterSync.
type syncWaiter struct {
	mark Mark
	run  func()
}

// AfterSync runs f on the shard when all committed records are on disk, and ends a sync interval early for that. Without a sync
// interval, f runs at once. It never runs if the log fails before.
func (s *Shard) AfterSync(f func()) {
	if s.writer.synced >= s.writer.durable && len(s.syncs.waiters) == 0 {
		f()
		return
	}
	s.syncs.waiters = append(s.syncs.waiters, syncWaiter{s.writer.durable, f})
}

// flightsMax is the number of batches that may wait for the end of a sync interval.
const flightsMax = 4096

// request asks the log for an fsync if a group, a checkpoint, the catalog, the removal of files, a caller of AfterSync or a
// shutdown waits for the disk.
func (e *earlySyncs) request(s *Shard) {
	if e.needed(s) {
		s.engine.log.Sync()
	}
}

// needed reports whether something waits for a sync that the interval would delay.
func (e *earlySyncs) needed(s *Shard) bool {
	if s.engine.options.Log.SyncInterval <= 0 || s.failed != nil || len(s.writer.flights) == 0 {
		return false
	}
	return s.groups.marked > s.writer.synced || len(s.waiting)+len(s.removals)+len(e.waiters) > 0 || s.closing ||
		len(s.writer.flights) > flightsMax || s.engine.snapshotWaits.Load()
}

// release runs the waiters whose records are on disk, in order. A waiter may add others.
func (e *earlySyncs) release(synced Mark) {
	n := 0
	for ; n < len(e.waiters) && e.waiters[n].mark <= synced; n++ {
		e.waiters[n].run()
	}
	e.waiters = slices.Delete(e.waiters, 0, n)
}
