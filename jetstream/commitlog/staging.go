package commitlog

import (
	"errors"

	"peregrine/internal/vfs"
)

// With a sync interval, a record is committed when it survives the end of the process. A write
// to a segment gives that, but waits for the device. So Append also copies records to the staging
// file, which is mapped into memory, and they are committed at once. Their batch goes on
// collecting records, and is written when it is large or something waits for it.
//
//	staging   │ slot of one batch │ slot of the other batch │     open and flight
//	slot      │ position u64 │ zeros to 64 B │ batch header │ record │ record │ … │ zeros │
//
// A slot holds the beginning of its batch, with the checksums of the batch's place in the log.
// The header counts no records. A slot is zeroed when its batch is written. Open moves what the
// slots hold to the segments (restore.go). A clean Close removes the file.
//
// A record is not staged if its batch has a Direct (I7), if the slot is full, or if the pages are
// not ready. The record and all later ones are then committed when that batch is written.
const (
	stagingName = "staging"
	slotHead    = 64
	// A batch whose records are all staged is written when it fills 1/stagedPart of its slot.
	// The rest of the other slot is for the records that come during that write.
	stagedPart = 4
)

// staging is the staging file. The open batch's slot is written with the log's lock. The caller
// of Step resets the slot of the flight.
type staging struct {
	file   vfs.File
	shared vfs.Shared
	size   int64    // of one slot
	used   [2]int64 // by slot: bytes that may not be zero
	head   [8]byte
}

// startStaging creates the staging file, if the options ask for one. Without the file the log
// works too, so an error is only logged.
func (l *Log) startStaging() {
	c := l.core
	f := l.files
	if c.options.SyncInterval <= 0 || c.options.StagingBytes <= 0 {
		return
	}
	s := &staging{size: vfs.AlignUp(int64(c.options.StagingBytes) / 2)}
	var err error
	if s.file, err = f.fs.Open(f.path(stagingName), vfs.Create|vfs.Exclusive); err == nil {
		if _, err = s.file.WriteAt(make([]byte, 2*s.size), 0); err == nil {
			s.shared, err = vfs.Share(s.file, 2*s.size)
		}
		if err != nil {
			s.file.Close()
			f.fs.Remove(f.path(stagingName)) // if it stays, the next Open removes it
		}
	}
	if err != nil {
		c.options.Logf("Commit log has no staging file, so acknowledgements wait for writes to the disk: %v", err)
		return
	}
	f.staging = s
	c.stagedMax, c.flight.slot = int(s.size-slotHead), 1
}

// stage copies the last n bytes of the open batch to its slot, and commits them if all earlier
// records are committed. The caller holds the lock.
func (l *Log) stage(n int) {
	c := l.core
	s := l.files.staging
	o := &c.open
	if len(o.directs) > 0 || o.used > c.stagedMax || o.used-n != max(o.staged, batchHead) {
		return
	}
	slot := int64(o.slot) * s.size
	if o.staged == 0 {
		if s.used[o.slot] > 0 {
			return // its last reset has failed
		}
		h := o.header
		h.bytes = batchHead
		h.synced = c.synced
		putBatchHead(o.memory, h, o.segment.bind, o.off)
		little.PutUint64(s.head[:], uint64(at(o.segment.number, o.off)))
	}
	s.used[o.slot] = int64(slotHead + o.used)
	if (o.staged == 0 && !s.shared.Put(s.head[:], slot)) ||
		!s.shared.Put(o.memory[o.staged:o.used], slot+int64(slotHead+o.staged)) {
		return
	}
	o.staged = o.used
	c.commitStaged()
	l.committed.Store(uint64(c.committed))
	l.arm()
}

// commitStaged commits the staged records that follow the committed ones without a gap.
func (c *core) commitStaged() {
	for _, o := range [...]*batchBuffer{&c.flight, &c.open} {
		if o.used > 0 && o.staged > 0 {
			if !c.assertStaged(o) {
				return
			}
			c.committed = max(c.committed, at(o.segment.number, o.off+int64(o.staged)))
		}
		if o.staged < o.used {
			return
		}
	}
}

// batchDue reports whether the open batch should be written now.
func (c *core) batchDue() bool {
	o := &c.open
	if o.used == 0 {
		return false
	}
	if o.staged < o.used || o.used >= min(c.stagedMax/stagedPart, c.options.QueueBytes) || c.syncDue || c.leaving() || c.refuses() {
		return true
	}
	n := len(c.live)
	return n > 1 && c.live[n-2].dirty // that segment cannot be released before its sync
}

// reset empties a slot whose batch is written. After an error the slot stays unused until a
// later reset succeeds.
func (s *staging) reset(slot int) {
	if s.shared.Reset(int64(slot)*s.size, s.used[slot], s.size) == nil {
		s.used[slot] = 0
	}
}

// closeStaging closes the staging file, and removes it if the segments have all of its records.
func (f *files) closeStaging(written bool) error {
	s := f.staging
	if s == nil {
		return nil
	}
	err := errors.Join(s.shared.Close(), s.file.Close())
	if written {
		err = errors.Join(err, f.fs.Remove(f.path(stagingName)))
	}
	return err
}
