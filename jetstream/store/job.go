package store

import (
	"errors"
	"fmt"
	"io/fs"

	"peregrine/vfs"
)

// A Job is file work of a stream. Work returns it to the stream's owner, Run
// does the work on any goroutine, and Finish receives the result.
type Job struct {
	run    func(j *Job) error
	finish func(j *Job)
	retry  func() // called if the disk was full; then Work returns the job again
	files  Files
	codec  *format
	err    error
}

// Run does the work. It may be called on any goroutine, once.
func (j *Job) Run() { j.err = j.run(j) }

// Err returns the error of Run.
func (j *Job) Err() error { return j.err }

// Checkpoint requests a checkpoint. Work returns the jobs for it. When it is
// complete, Log.Need is called.
func (s *Messages) Checkpoint() {
	if s.disk != nil {
		s.want = true
	}
}

// LastCheckpoint is Checkpoint for a stream that will be closed next. The next opening
// then need not read any records.
func (s *Messages) LastCheckpoint() {
	if s.disk != nil {
		s.want, s.leaving = true, true
	}
}

// Pending reports whether a requested checkpoint is not complete yet.
func (s *Messages) Pending() bool {
	return s.disk != nil && s.stopped == nil && (s.want || s.next != nil || s.busy != nil)
}

// Work returns the next job, or nil if there is none or if one is running. If a
// checkpoint is pending, nil can also mean that the log must commit more first.
func (s *Messages) Work() *Job {
	if s.disk == nil || s.busy != nil || s.stopped != nil || s.full {
		return nil
	}
	var j *Job
	switch {
	case s.next != nil:
		if d := s.next.direct; (d == nil || d.done.Load()) && (s.options.Log == nil || s.options.Log.Committed() >= s.next.position) {
			j = s.stateJob(s.next)
		}
	case s.want:
		j = s.checkpointJob()
	case s.SavingPartial():
		j = s.partialJob()
	case s.unsettled:
		s.unsettled = false
		j = s.writeJob(false) // only written blocks can be compacted
	default:
		if blocks := s.wasteful(); blocks != nil {
			j = s.compactJob(blocks)
		} else if s.flushDue() {
			j = s.writeJob(false)
		}
	}
	if j == nil {
		return nil
	}
	codec, err := s.newFormat()
	if err != nil {
		s.stop(err)
		return nil
	}
	j.files, j.codec = s.files, codec
	s.busy = j
	return j
}

// Finish handles a finished job. An error stops the stream, because data that were not
// synced count as lost. If only the disk was full, the stream continues and its jobs wait;
// see Full.
func (s *Messages) Finish(j *Job) {
	s.busy = nil
	if j.retry != nil && vfs.NoRoom(j.err) {
		j.retry()
		s.full = true
		return
	}
	if j.err != nil {
		s.stop(j.err)
		s.files.Logf("store: %s: stopped: %v", s.files.Dir, j.err)
		return
	}
	j.finish(j)
}

// Full reports that a job has failed because the disk is full. Until Room is called, Work
// returns no jobs, and new data stay in the log and in memory. A checkpoint that had just
// begun must be requested again.
func (s *Messages) Full() bool { return s.disk != nil && s.stopped == nil && s.full }

// Room reports that the disk may have space again.
func (s *Messages) Room() {
	if s.disk != nil {
		s.full = false
	}
}

// Close closes all files. Changes since the last checkpoint are only in the log,
// if there is one. No job may be running.
func (s *Messages) Close() {
	if s.disk == nil {
		return
	}
	for _, b := range s.blocks {
		s.closeFiles(b)
	}
	s.stop(fs.ErrClosed)
}

// unwritten returns roughly the number of bytes in complete chunks that are not
// written yet.
func (s *Messages) unwritten() int { return int(s.placed - s.flushed) }

// target is a file with the data to write to it.
type target struct {
	b          *block
	id         uint32
	generation uint32
	off        int64
	items      []item
	index      *columnsPart // columns; nil if they are not written now
	due        bool         // the columns had to be written
	part       indexPart    // the new part of the columns, after the lasting ones
	lasting    int
}

// item is one chunk to write.
type item struct {
	c     *chunk
	mem   []byte
	start uint32
	place place
}

// writeJob returns a job that writes all complete chunks. With sync, it also
// makes them and all earlier data durable.
func (s *Messages) writeJob(sync bool) *Job {
	var targets []*target
	from := s.saved
	if !sync { // a replica that catches up has thousands of blocks that only wait for their sync
		from = max(from, s.handed)
	}
	handed, saved := true, from == s.saved // true while all blocks so far are written; and synced
	for _, b := range s.blocks[max(s.blockOf(from), 0):] {
		t := s.targetOf(b, sync)
		if t != nil {
			targets = append(targets, t)
		}
		if handed = handed && t == nil && b.sealed && !b.indexDue; handed {
			s.handed = b.next()
		}
		if saved = saved && handed && !b.dirty; saved {
			s.saved = b.next()
		}
	}
	fresh, flushed := s.fresh, s.flushed
	s.flushed = s.placed
	return &Job{
		retry: func() {
			s.flushed = flushed
			for _, t := range targets {
				t.b.indexDue = t.b.indexDue || t.due
				if t.b.size == t.off+t.room() { // no direct write has followed
					t.b.size = t.off
				}
				t.b.size = max(t.b.size, vfs.BlockSize) // a file may exist from now on
			}
		},
		run: func(j *Job) error { return j.write(targets, sync, fresh) },
		finish: func(j *Job) {
			for _, t := range targets {
				s.written(t, sync)
			}
			s.fresh = s.fresh && !sync
		},
	}
}

// targetOf returns the data to write for a block, or nil if there are none.
func (s *Messages) targetOf(b *block, sync bool) *target {
	t := &target{b: b, id: b.id, generation: b.generation, off: b.size}
	all := true
	for i, c := range b.chunks {
		switch {
		case c.place.written():
		case c.done || i+1 < len(b.chunks):
			c.done, c.taken = true, true
			t.items = append(t.items, item{c: c, mem: c.mem, start: c.start})
		default:
			all = false
		}
	}
	if all && b.ix != nil && b.end > 0 && (b.indexDue || (sync && s.indexWanted(b))) {
		slot, name := 0, 0
		if !b.indexDue {
			if t.lasting = b.finalParts(); t.lasting > 0 {
				slot, name = b.parts[t.lasting-1].slots, b.parts[t.lasting-1].names
			}
		}
		t.index = b.ix.since(slot, name)
		t.part = indexPart{chunks: len(b.chunks), slots: len(b.ix.offset), names: len(b.ix.names)}
		t.due, b.indexDue = b.indexDue, false
	}
	if len(t.items) == 0 && t.index == nil && !(sync && b.dirty) {
		return nil
	}
	if b.size == 0 {
		s.fresh = true
	}
	if s.plain() {
		b.size += t.room() // direct writes go behind this part of the file meanwhile
	}
	return t
}

// room returns the size of the target's data in the file without compression.
func (t *target) room() (n int64) {
	for i := range t.items {
		n += place{stored: uint32(len(t.items[i].mem))}.room()
	}
	if t.index != nil {
		n += place{stored: uint32(t.index.size)}.room()
	}
	return n
}

// indexBytes is the size of records in a block for which the columns may be missing
// on disk. Reading records takes ten times as long as reading their columns. For
// small blocks the limit is lower.
const indexBytes = 64 << 10

// indexWanted reports whether the columns should be written, because a restart
// has to read all records that they do not cover. A repair needs the columns of a
// damaged record, so a store with repairs writes them in each checkpoint.
func (s *Messages) indexWanted(b *block) bool {
	covered := 0
	if n := b.indexed(); n > 0 {
		c := b.chunks[n-1]
		covered = int(c.start + c.size)
	}
	since := int(b.end) - covered
	return since > min(indexBytes, s.options.BlockBytes/8) || since > 0 && (s.leaving || s.repairs())
}

// write does the work of a writeJob.
func (j *Job) write(targets []*target, sync, fresh bool) error {
	for _, t := range targets {
		if err := j.writeTarget(t, sync); err != nil {
			return err
		}
		fresh = fresh || t.off == 0
	}
	if sync && fresh {
		return j.files.FS.SyncDir(j.files.Dir)
	}
	return nil
}

func (j *Job) path(name string) string { return (&disk{files: j.files}).path(name) }

func (j *Job) writeTarget(t *target, sync bool) (err error) {
	name := j.path(blockName(t.id, t.generation))
	f, err := j.files.FS.Open(name, vfs.Write|vfs.Create|vfs.Direct)
	if err != nil {
		return fmt.Errorf("store: open %s: %w", name, err)
	}
	defer func() {
		if closeErr := f.Close(); err == nil {
			err = closeErr
		}
	}()
	w := chunkWriter{f: f, codec: j.codec, at: address{t.id, t.generation, t.off}}
	defer w.release()
	for i := range t.items {
		it := &t.items[i]
		if it.place, err = w.add(kindRecords, it.mem, it.start); err != nil {
			return err
		}
	}
	if t.index != nil {
		if t.part.place, err = w.add(kindIndex, appendColumns(nil, &t.index.columns, 0, 0), uint32(t.part.chunks)); err != nil {
			return err
		}
	}
	if err = w.flush(); err == nil && sync {
		err = f.SyncData()
	}
	if err != nil {
		return fmt.Errorf("store: write %s: %w", name, err)
	}
	t.off = w.at.off
	return nil
}

// chunkWriter collects chunks and writes them in large aligned pieces.
type chunkWriter struct {
	f     vfs.File
	codec *format
	at    address // address of the next chunk
	pages *vfs.Pages
	buf   []byte // pages; buf[:used] waits to be written
	used  int
}

// writeBytes is the size of a chunkWriter's memory. It has room for the data that
// FlushBytes allows to collect.
const writeBytes = 2 << 20

// add encodes a chunk after the previous one and returns its place.
func (w *chunkWriter) add(kind uint8, raw []byte, start uint32) (place, error) {
	need := int(vfs.AlignUp(chunkHead + int64(len(raw)) + 64))
	if w.used+need > len(w.buf) {
		if err := w.flush(); err != nil {
			return place{}, err
		}
		if need > len(w.buf) {
			w.release()
			w.pages = writePages(need)
			w.buf = w.pages.Bytes()
		}
	}
	out, p, err := w.codec.appendChunk(w.buf[:w.used], kind, raw, start, w.at)
	if err != nil {
		return p, err
	}
	w.used = len(out)
	w.at.off += p.room()
	return p, nil
}

func writePages(need int) *vfs.Pages {
	if need <= writeBytes {
		if p := spareWrites.Get(); p != nil {
			return p
		}
	}
	return vfs.NewPages(max(need, writeBytes))
}

// release releases the memory when everything is written.
func (w *chunkWriter) release() {
	if len(w.buf) == writeBytes {
		spareWrites.Put(w.pages)
	}
	w.pages, w.buf = nil, nil
}

func (w *chunkWriter) flush() error {
	if w.used == 0 {
		return nil
	}
	_, err := w.f.WriteAt(w.buf[:w.used], w.at.off-int64(w.used))
	w.used = 0
	return err
}

// written updates a block after a writeJob.
func (s *Messages) written(t *target, sync bool) {
	b := t.b
	for i := range t.items {
		it := &t.items[i]
		it.c.place = it.place
		if s.recycle(it.c); !b.gone {
			s.cached += len(it.c.mem)
		}
	}
	b.size = max(b.size, t.off)
	b.dirty = !sync
	s.hot(b)
	if t.index != nil {
		b.parts = append(b.parts[:t.lasting:t.lasting], t.part) // a copy, because a checkpoint may use the old parts
	}
	if b.mapping != nil {
		b.mapping.Close()
		b.mapping = nil
	}
	if s.cached > s.files.CacheBytes {
		s.evict(nil)
	}
}

// remove deletes files that are no longer needed, or moves them to quarantine.
func (j *Job) remove(list []garbage) error {
	for _, g := range list {
		name := j.path(g.name)
		if g.evidence && !g.wipe {
			if _, err := j.files.setAside(g.name); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("store: quarantine %s: %w", name, err)
			}
			continue
		}
		if g.wipe {
			if err := wipe(j.files.FS, name); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("store: erase %s: %w", name, err)
			}
		}
		if err := j.files.FS.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("store: remove %s: %w", name, err)
		}
	}
	if len(list) == 0 {
		return nil
	}
	return j.files.FS.SyncDir(j.files.Dir)
}

// wipe overwrites a file.
func wipe(fsys vfs.FS, name string) (err error) {
	f, err := fsys.Open(name, vfs.Write)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	size, err := f.Size()
	if err != nil {
		return err
	}
	zeros := make([]byte, min(size, writeBytes))
	for off := int64(0); off < size; off += int64(len(zeros)) {
		if _, err := f.WriteAt(zeros[:min(int64(len(zeros)), size-off)], off); err != nil {
			return err
		}
	}
	return f.Sync()
}
