package commitlog

import (
	"sync/atomic"
	"time"

	"peregrine/internal/seams/survey"
)

// timing measures how long the disk takes. It reads the clock three times for a batch, and never
// for a single record. Times are those of Log.clock.
type timing struct {
	// With Log.mu: the times of the first records of the collecting batch and of the batch in
	// flight. 0: there is no such record, or the log has a sync interval.
	open, flight time.Duration

	syncs, commits survey.Recorder
	transferAt     atomic.Int64 // the start of the present write or sync; 0: there is none
}

// clock returns the monotonic time, or 0 in a simulation.
func (l *Log) clock() time.Duration {
	if l.core.options.Scheduler != nil {
		return 0
	}
	return monotonic()
}

// noteAppend notes that the collecting batch has a record. The caller holds the lock.
func (l *Log) noteAppend() {
	if l.timing.open == 0 && l.core.options.SyncInterval == 0 {
		l.timing.open = l.clock()
	}
}

// noteFlight notes that the collecting batch goes to the disk. The caller holds the lock.
func (l *Log) noteFlight() { l.timing.open, l.timing.flight = 0, l.timing.open }

// timedTransfer is transfer, and records the times of a sync that succeeds.
func (l *Log) timedTransfer(t transfer) error {
	begun := l.clock()
	l.timing.transferAt.Store(int64(begun))
	err := l.transfer(t)
	l.timing.transferAt.Store(0)
	if err != nil || begun == 0 || !t.sync {
		return err
	}
	now := l.clock()
	l.timing.syncs.Record(now - begun)
	if first := l.timing.flight; first != 0 && t.buf != nil { // only the caller of Step changes flight
		l.timing.commits.Record(now - first)
	}
	return nil
}

// Survey returns the figures of the log for monitoring. Any goroutine may call it.
func (l *Log) Survey() survey.Log {
	s := l.Stats()
	figures := survey.Log{Size: s.LiveBytes, Written: s.Bytes, Syncs: l.timing.syncs.Histogram(), Commits: l.timing.commits.Histogram()}
	if begun := l.timing.transferAt.Load(); begun != 0 {
		figures.DiskWait = l.clock() - time.Duration(begun)
	}
	return figures
}

// SyncTimes returns the number and the total time of the syncs so far. Any goroutine may call it.
func (l *Log) SyncTimes() (count uint64, total time.Duration) {
	h := l.timing.syncs.Histogram()
	for _, n := range h.Counts {
		count += uint64(n)
	}
	return count, h.Sum
}
