package commitlog

import (
	"errors"
	"time"
)

// Start runs the log on two goroutines until Close: the committer, which writes
// batches, and the preparer of segments. With Options.Scheduler they are actors.
func (l *Log) Start() {
	var t timer
	if s := l.core.options.Scheduler; s != nil {
		t = l.startActors(s)
	} else {
		t = l.startGoroutines()
	}
	l.mu.Lock()
	l.timer = t
	l.arm()
	l.wake()
	l.mu.Unlock()
}

// timer calls onTimer once after each Reset.
type timer interface {
	Reset(time.Duration) bool
	Stop() bool
}

func (c *core) tickAfter() time.Duration {
	switch {
	case c.stopped != nil:
		return 0
	case c.unsynced():
		return c.options.SyncInterval
	case c.options.SettleAfter > 0 && c.recordEnd > c.evidence:
		return c.options.SettleAfter
	}
	return 0
}

// unsynced reports whether records wait for the end of a sync interval.
func (c *core) unsynced() bool {
	return c.options.SyncInterval > 0 && (c.active().dirty || c.open.staged > 0)
}

// Tick syncs what is written if there is a sync interval, and settles a log that
// has been idle since the last Tick.
func (l *Log) Tick() {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.core
	if c.unsynced() {
		c.syncDue = true
	} else {
		c.settleDue = c.stats.Batches == l.batches
	}
	l.batches = c.stats.Batches
	l.wake()
}

// arm starts the timer if it is needed and not running. A sync interval replaces the longer
// wait of an idle log. The caller holds the lock.
func (l *Log) arm() {
	if l.timer == nil || l.closing {
		return
	}
	if after := l.core.tickAfter(); after > 0 && (l.armed == 0 || after < l.armed && l.core.unsynced()) {
		l.armed = after
		l.batches = l.core.stats.Batches
		l.timer.Reset(after)
	}
}

func (l *Log) onTimer() {
	l.Tick()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.armed = 0
	l.arm()
}

// Doubt reports that data which rely on the log may not be on disk. Then Close does
// not record a clean end, and the next Report shows that.
func (l *Log) Doubt() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.doubt = true
}

// Close writes and syncs all appended records, delivers the last events,
// records the end of the log and closes the files. If the log has stopped, it
// returns the reason.
func (l *Log) Close() error {
	l.mu.Lock()
	if l.closing {
		l.mu.Unlock()
		return ErrClosed
	}
	l.closing, l.retry = true, true
	if l.timer != nil {
		l.timer.Stop()
	}
	l.mu.Unlock()
	l.stop.Store(true)
	l.commit.Ring()
	l.preparer.Ring()
	if l.join != nil {
		l.join()
	}
	l.mu.Lock()
	l.core.syncDue, l.core.settleDue = true, false
	l.mu.Unlock()
	for l.Step() {
	}
	return l.closeFiles()
}

// closeFiles records a clean end, unless the log has stopped, and closes the
// files.
func (l *Log) closeFiles() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	c, f := l.core, l.files
	err := c.stopped
	if err == nil && !l.doubt {
		m := f.meta
		m.clean, m.chain, m.first, m.wipe = c.end, c.chain, c.first(), c.wipe
		if err = f.writeMeta(m); err != nil {
			c.stop(err)
		}
	}
	for i := c.findDamaged(); err == nil && i >= 0; i = c.findDamaged() { // otherwise the next opening would reuse the file
		s := c.free[i]
		if err = f.quarantine(s.name, s.file, s.number); err == nil {
			c.takeFree(i)
		}
	}
	segments := append(append([]*segment(nil), c.live...), c.free...)
	if c.ready != nil {
		segments = append(segments, c.ready)
	}
	for _, s := range segments {
		err = errors.Join(err, s.file.Close())
	}
	err = errors.Join(err, f.closeStaging(err == nil && c.synced >= c.committed), f.metaFile.Close(), l.lock.Close())
	if c.stopped == nil {
		c.setStopped(ErrClosed)
	}
	return err
}
