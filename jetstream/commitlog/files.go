package commitlog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strconv"
	"strings"
	"sync/atomic"

	"peregrine/internal/vfs"
)

// These are the names in the log's directory.
const (
	metaName      = "meta"
	lockName      = "LOCK"
	quarantineDir = "quarantine"
	segmentPrefix = "seg-"
	segmentSuffix = ".log"
	freshSuffix   = ".new" // the file is incomplete, so no owner needs it
)

const fileFlags = vfs.Write | vfs.Direct

// prewriteBytes is the size of one write when a whole segment is filled or overwritten.
const prewriteBytes = 1 << 20

// files manages the log's directory. It belongs to the goroutine that runs
// Prepare. Open and Close use it when that goroutine does not run.
type files struct {
	fs       vfs.FS
	dir      string
	meta     metadata // as on disk
	metaFile vfs.File
	block    []byte // memory for two blocks
	zeros    []byte // prewriteBytes zeros; allocated when needed
	pages    *vfs.Pages
	hurry    atomic.Bool
	staging  *staging // nil: none; fixed by Open
}

func (f *files) path(name string) string { return path.Join(f.dir, name) }

func segmentName(slot uint64) string {
	return fmt.Sprintf("%s%06d%s", segmentPrefix, slot, segmentSuffix)
}

// slotOf parses a name from segmentName.
func slotOf(name string) (uint64, bool) {
	digits, ok := strings.CutPrefix(name, segmentPrefix)
	if !ok {
		return 0, false
	}
	if digits, ok = strings.CutSuffix(digits, segmentSuffix); !ok {
		return 0, false
	}
	slot, err := strconv.ParseUint(digits, 10, 48)
	return slot, err == nil && slot > 0 && segmentName(slot) == name
}

// writeMeta writes m to both copies, one after the other, so at least one copy
// is valid at any time.
func (f *files) writeMeta(m metadata) error {
	m.generation = f.meta.generation + 1
	for i := range 2 {
		putMeta(f.block, m, i)
		if err := f.writeBlock(f.metaFile, i); err != nil {
			return fmt.Errorf("commitlog: write metadata: %w", err)
		}
	}
	f.meta = m
	return nil
}

// rewriteHeader writes copy i of the header of s again.
func (f *files) rewriteHeader(s *segment, i int) error {
	putSegmentHead(f.block, segmentHeader{log: f.meta.log, number: s.number, slot: s.slot, size: s.size, made: s.made}, i)
	return f.writeBlock(s.file, i)
}

// writeBlock writes the block as copy i of a header or of the metadata, and
// reads it back. A block that the disk has written to another place would
// mislead every later opening.
func (f *files) writeBlock(file vfs.File, i int) error {
	off := int64(i) * vfs.BlockSize
	if err := file.WriteSync(f.block[:vfs.BlockSize], off); err != nil {
		return err
	}
	back := f.block[vfs.BlockSize:]
	if _, err := file.ReadAt(back, off); err != nil {
		return err
	}
	if !bytes.Equal(back, f.block[:vfs.BlockSize]) {
		return fmt.Errorf("%s: block at %d reads back as another: %w", file.Name(), off, ErrCorrupt)
	}
	return nil
}

// note stores in the metadata that no segment before first has records, and which
// segments must be overwritten. It is called before the file of such a segment
// changes.
func (f *files) note(first, wipe uint64) error {
	if f.meta.first == first && f.meta.wipe == wipe {
		return nil
	}
	m := f.meta
	m.first, m.wipe = first, wipe
	return f.writeMeta(m)
}

// run does a task and returns the segment that is ready.
func (f *files) run(t task, log uint64) (*segment, error) {
	if err := f.note(t.first, t.wipe); err != nil {
		return nil, &metaError{err}
	}
	switch t.kind {
	case taskNote:
		return nil, nil
	case taskWipe:
		if f.staging != nil { // its blocks on disk may have copies of the segment's records
			if err := f.staging.shared.Sync(); err != nil {
				return nil, err
			}
		}
		return nil, f.wipe(t.segment)
	case taskFill:
		s := t.segment
		return nil, f.overwrite(s.file, s.filled, t.size, t.size == s.size)
	case taskRemove:
		return nil, f.remove(t.segment)
	case taskQuarantine:
		return nil, f.quarantine(t.segment.name, t.segment.file, t.segment.number)
	}
	s, err := f.segmentFile(t, log)
	if err != nil {
		return nil, fmt.Errorf("commitlog: prepare segment %d: %w", t.number, err)
	}
	s.sector = s.file.Sector()
	m := f.meta
	m.last = t.number
	if err := f.writeMeta(m); err != nil {
		return nil, &metaError{err}
	}
	return s, nil
}

// metaError is an error that stops the log even if the disk is full: a failed
// write of the metadata, whose file never grows, or an incomplete change of names.
type metaError struct{ error }

func (e *metaError) Unwrap() error { return e.error }

// segmentFile creates or reuses the file for a taskMake.
func (f *files) segmentFile(t task, log uint64) (*segment, error) {
	s := &segment{number: t.number, bind: binding(log, t.number), next: segmentHead, filled: segmentHead, size: t.size, made: t.made}
	h := segmentHeader{log: log, number: t.number, size: t.size, made: t.made}
	if old := t.segment; old != nil {
		s.slot, s.name, s.file = old.slot, old.name, old.file
		s.size = max(old.size, t.size)
		s.filled = max(old.filled, old.wiped)
		h.slot, h.size = s.slot, s.size
		return s, f.recycle(s, h, t)
	}
	s.slot, s.name = t.slot, segmentName(t.slot)
	h.slot = t.slot
	return s, f.create(s, h, t)
}

// recycle gives an existing file a new segment number. The two copies of its
// header change one after the other; the first sync also covers a larger size.
func (f *files) recycle(s *segment, h segmentHeader, t task) error {
	size, err := s.file.Size() // a crash during that sync can leave a file that is shorter than its header says
	if err != nil {
		return err
	}
	if size < s.size {
		if err := s.file.Allocate(0, s.size); err != nil {
			return err
		}
	}
	if err := f.prewrite(s, t); err != nil {
		return err
	}
	for i := range 2 {
		putSegmentHead(f.block, h, i)
		if err := f.writeBlock(s.file, i); err != nil {
			return err
		}
	}
	return nil
}

// create creates a file. The file gets its name only when it is complete.
func (f *files) create(s *segment, h segmentHeader, t task) error {
	fresh := f.path(s.name + freshSuffix)
	if err := f.fs.Remove(fresh); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	file, err := f.fs.Open(fresh, fileFlags|vfs.Create|vfs.Exclusive)
	if err != nil {
		return err
	}
	s.file = file
	if err := f.fill(s, h, t); err != nil {
		file.Close()
		f.fs.Remove(fresh) // frees the space; if it fails, the next attempt removes the file
		return err
	}
	err = f.fs.Rename(fresh, f.path(s.name))
	if err == nil {
		err = f.fs.SyncDir(f.dir)
	}
	if err != nil {
		file.Close()
		f.fs.Remove(f.path(s.name)) // the name may never be durable, so it must not be found later
	}
	return err
}

// fill allocates and fills a new file and writes its headers.
func (f *files) fill(s *segment, h segmentHeader, t task) error {
	if err := s.file.Allocate(0, h.size); err != nil {
		return err
	}
	putSegmentHead(f.block, h, 0)
	putSegmentHead(f.block[vfs.BlockSize:], h, 1)
	if _, err := s.file.WriteAt(f.block, 0); err != nil {
		return err
	}
	if err := f.prewrite(s, t); err != nil {
		return err
	}
	return s.file.Sync()
}

// remove deletes a free segment. If a crash restores it, it is a free segment
// again.
func (f *files) remove(s *segment) error {
	if err := f.fs.Remove(f.path(s.name)); err != nil {
		return err
	}
	s.file.Close() // no record in it is needed, and it must not be used again
	return nil
}

// quarantine moves a file to the quarantine folder for an examination, and
// closes it.
func (f *files) quarantine(name string, file vfs.File, number uint64) error {
	dir := f.path(quarantineDir)
	if err := f.fs.MkdirAll(dir); err != nil {
		return err
	}
	if err := f.fs.SyncDir(f.dir); err != nil {
		return err
	}
	for i := 0; ; i++ {
		target := path.Join(dir, fmt.Sprintf("%s.%d.%d", name, number, i))
		if _, err := f.fs.Stat(target); err == nil {
			continue // never overwrite earlier evidence
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := f.fs.Rename(f.path(name), target); err != nil {
			return err
		}
		file.Close()
		if err := f.fs.SyncDir(dir); err != nil {
			return &metaError{err} // the file was moved, so it must not be used again
		}
		return nil
	}
}

// readBlocks reads the first two blocks of a file. Beyond the end of the file
// they are zero.
func (f *files) readBlocks(file vfs.File) error {
	clear(f.block)
	n, err := file.ReadAt(f.block, 0)
	if err == io.EOF {
		clear(f.block[n:])
		return nil
	}
	return err
}
