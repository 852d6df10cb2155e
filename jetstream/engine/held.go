package engine

import (
	"slices"

	"peregrine/internal/vfs"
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
	s.steps++
	s.flush()
	s.confirm()
	if !slices.ContainsFunc(s.touched, (*asset).needsExpiry) {
		s.settle(now)
	}
	needsSync := s.syncs.needed(s) // the request takes the log's lock, which another shard may hold during a write
	if needsSync || len(s.touched)+len(s.due)+len(s.batches)+len(s.groups.dirty) > 0 || now+int64(s.sleep(now)) < s.sleepsUntil {
		s.bell.Ring()
	}
}

// needsExpiry reports whether schedule may have to read a message of the asset.
func (a *asset) needsExpiry() bool {
	st := a.stream
	return st != nil && st.Messages.Limits().MaxAge > 0 && (st.expiry == 0 || st.retimed)
}

// confirmable reports whether the log has committed records that confirm has not seen. No event
// reports records that are committed when the log takes them.
func (s *Shard) confirmable() bool {
	return s.landed < len(s.flights) && s.flights[s.landed].end <= s.engine.log.Committed()
}

// fly records that the log has taken a batch. Batches that end in one block of the log are synced
// together, so they share an entry. Otherwise many small ones would soon reach flightsMax.
func (s *Shard) fly(f flight) {
	n := len(s.flights)
	if n > 0 && (s.flights[n-1].end-1)/vfs.BlockSize == (f.end-1)/vfs.BlockSize {
		s.flights[n-1] = f
		s.landed = min(s.landed, n-1)
		return
	}
	s.flights = append(s.flights, f)
}
