package engine

import (
	"slices"

	"peregrine/jetstream/commitlog"
)

// stagingBytes is the default size of the log's staging file.
const stagingBytes = 1 << 20

// staged returns the options of the log with a staging file, unless they have a size for it.
func staged(o commitlog.Options) commitlog.Options {
	if o.StagingBytes == 0 {
		o.StagingBytes = stagingBytes
		if o.SegmentBytesMin > 0 {
			o.StagingBytes = int(min(stagingBytes, o.SegmentBytesMin))
		}
	}
	return o
}

// Staging reports whether the log can commit records without waiting for the disk, which needs a
// sync interval. Any goroutine may call it.
func (s *Shard) Staging() bool { return s.engine.log.Staging() }

// Changed completes the changes that the caller has made between Hold and Release. It passes their records to the log, and
// calls App.Durable on the caller's goroutine if the log has committed them. It reads and writes no file. If the changes
// leave other work, it wakes the shard. now is the time in Unix nanoseconds.
func (s *Shard) Changed(now int64) {
	s.flush()
	s.confirm()
	s.ChangedMemory(now)
}

// ChangedMemory is Changed for changes of streams in memory. It leaves the log to the shard's next step.
func (s *Shard) ChangedMemory(now int64) {
	s.steps++
	if !slices.ContainsFunc(s.touched, (*asset).needsExpiry) {
		s.settle(now)
	}
	needsSync := s.syncs.needed(s) // the request takes the log's lock, which another shard may hold during a write
	if needsSync || len(s.touched)+len(s.due)+len(s.writer.batches)+len(s.groups.dirty) > 0 || now+int64(s.sleep(now)) < s.sleepsUntil {
		s.bell.Ring()
	}
}

// needsExpiry reports whether schedule may have to read a message of the asset.
func (a *asset) needsExpiry() bool {
	st := a.stream
	return st != nil && st.Messages.Limits().MaxAge > 0 && (st.expiry == 0 || st.retimed)
}
