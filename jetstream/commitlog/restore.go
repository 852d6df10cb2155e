package commitlog

import (
	"cmp"
	"errors"
	"io/fs"
	"slices"

	"peregrine/internal/vfs"
)

// stagingMax bounds the size of a staging file.
const stagingMax = 64 << 20

// stagedBatch is the valid content of a slot of the staging file.
type stagedBatch struct {
	index  int   // of its segment in recovery.live
	off    int64 // in that segment
	header batchHeader
	bytes  []byte // header and records
	ends   []link // after the header, and after each record
}

// restore moves the records that only the staging file has to their places in the segments, and
// replays them. After a power cut the file may hold anything from an earlier time. So only
// records count that continue the log at its end, and no valid record is overwritten.
func (o *opening) restore(r *recovery) error {
	f := o.files
	if r.clean != 0 || len(r.live) == 0 {
		return nil
	}
	content, err := f.readStaging()
	if err != nil && o.options.IsolateUnreadable && !errors.Is(err, vfs.ErrCrashed) && !errors.Is(err, fs.ErrPermission) {
		o.options.Logf("Commit log cannot read its staging file, records since the last sync may be lost: %v", err)
	} else if err != nil {
		return err
	}
	var found []*stagedBatch
	for _, slot := range [][]byte{content[:len(content)/2], content[len(content)/2:]} {
		if b := r.staged(slot); b != nil && (b.header.epoch == f.meta.epoch || !o.hasMeta) {
			found = append(found, b)
		}
	}
	slices.SortFunc(found, func(a, b *stagedBatch) int { return cmp.Compare(a.ends[0].end, b.ends[0].end) })
	for _, b := range found {
		if err := o.restoreBatch(r, b); err != nil {
			return err
		}
	}
	return nil
}

// readStaging returns the content of the staging file, or nothing if there is none.
func (f *files) readStaging() ([]byte, error) {
	entry, err := f.fs.Stat(f.path(stagingName))
	if errors.Is(err, fs.ErrNotExist) || (err == nil && entry.Size > stagingMax) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return vfs.ReadFile(f.fs, f.path(stagingName), stagingMax)
}

// removeStaging removes the staging file of an earlier epoch, whose records must be on disk in
// the segments.
func (f *files) removeStaging() error {
	_, err := f.fs.Stat(f.path(stagingName))
	if err == nil {
		return f.fs.Remove(f.path(stagingName))
	} else if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// staged parses a slot. It returns nil if the slot has no valid record.
func (r *recovery) staged(slot []byte) *stagedBatch {
	if len(slot) < slotHead+batchHead {
		return nil
	}
	p := Position(little.Uint64(slot))
	bytes := slot[slotHead:]
	if !r.has(p) || p.Offset() < segmentHead || p != p.block() {
		return nil
	}
	b := &stagedBatch{index: r.indexOf(p), off: p.Offset()}
	s := r.live[b.index]
	var ok bool
	if b.header, ok = batchHeadOf(bytes, s.bind, b.off, s.size); !ok {
		return nil
	}
	bytes = bytes[:min(int64(len(bytes)), s.size-b.off)]
	n := batchHead
	chain := b.header.seed(s.bind, b.off)
	for {
		b.ends = append(b.ends, link{p + Position(n), chain})
		rest := bytes[n:]
		if len(rest) < recordHead {
			break
		}
		h := recordHeadOf(rest)
		if h.length < 0 || h.length > len(rest) || recordSize(h.length) > len(rest) || h.chain != chain ||
			!checkRecord(rest, s.bind, b.off+int64(n)) {
			break
		}
		n += recordSize(h.length)
		chain = h.sum
	}
	if n == batchHead {
		return nil
	}
	b.bytes = bytes[:n]
	b.header.bytes = int64(n)
	b.header.count = len(b.ends) - 1
	return b
}

// restoreBatch writes and replays b if it follows the end of the log, or if the log ends inside
// of it.
func (o *opening) restoreBatch(r *recovery, b *stagedBatch) error {
	t := &r.tail
	s := r.live[b.index]
	inside := t.known && slices.Contains(b.ends[:len(b.ends)-1], link{t.end, t.chain})
	if s.damaged || (!inside && !(r.follows(&b.header, b.index) && (t.known || b.off == segmentHead))) {
		return nil
	}
	if t.known && t.end.Segment() < s.number && r.has(t.end) { // I2
		if err := o.rewrite(r, r.live[r.indexOf(t.end)], t.end); err != nil {
			return err
		}
	}
	blocks := vfs.Buffer(int(vfs.AlignUp(b.header.bytes)))
	copy(blocks, b.bytes)
	putBatchHead(blocks, b.header, s.bind, b.off)
	if _, err := s.file.WriteAt(blocks, b.off); err != nil { // secure syncs it
		return err
	}
	r.window.segment = nil // its buffer has the old bytes
	r.open(b.index)
	var err error
	if inside {
		r.batchEnd = b.off + b.header.bytes
		err = r.window.records(t, r.batchEnd, r.each)
	} else {
		err = r.take(b.index, b.off)
	}
	if err != nil {
		return err
	}
	return r.scan(b.index, t.end.block().Offset())
}
