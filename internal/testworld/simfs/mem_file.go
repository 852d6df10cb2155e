package simfs

import (
	"fmt"
	"io"
	"math"

	"peregrine/internal/vfs"
	"peregrine/internal/vfs/memtree"
)

// memFile is an open file of a Mem.
type memFile struct {
	memtree.Handle // guarded by fs.mu

	fs   *Mem
	node *node
	unit int64 // Mem.sector at the opening
}

// enter locks the file system. The caller must unlock it even after an error.
func (f *memFile) enter(op string) error {
	f.fs.mu.Lock()
	if f.fs.crashed {
		return fmt.Errorf("vfs: %s %s: %w", op, f.Name(), vfs.ErrCrashed)
	}
	return f.CheckOpen(op)
}

// enterWrite is like enter, for calls that change the file.
func (f *memFile) enterWrite(op string) error {
	if err := f.enter(op); err != nil {
		return err
	}
	return f.CheckWritable(op)
}

// Simulated lets vfs.Share accept the file.
func (*memFile) Simulated() {}

func (f *memFile) Sector() int64 {
	if vfs.ValidSector(f.unit) {
		return f.unit
	}
	return vfs.BlockSize
}

func (f *memFile) Close() error {
	err := f.enter("close")
	defer f.fs.mu.Unlock()
	if err != nil {
		return err
	}
	f.MarkClosed()
	return nil
}

func (f *memFile) ReadAt(p []byte, off int64) (int, error) {
	err := f.enter("read")
	defer f.fs.mu.Unlock()
	if err != nil {
		return 0, err
	}
	if f.Direct() {
		if err := vfs.CheckAligned("read", f.Name(), p, off); err != nil {
			return 0, err
		}
	}
	if off < 0 {
		return 0, f.Invalid("read")
	}
	if off >= f.node.data.size {
		if len(p) == 0 {
			return 0, nil
		}
		return 0, io.EOF
	}
	n := f.node.data.read(p, off)
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (f *memFile) WriteAt(p []byte, off int64) (int, error) {
	err := f.enterWrite("write")
	defer f.fs.mu.Unlock()
	if err != nil {
		return 0, err
	}
	return f.write(p, off)
}

// write records and applies a write. The caller holds fs.mu.
func (f *memFile) write(p []byte, off int64) (int, error) {
	if f.Direct() {
		if err := vfs.CheckWrite(f, p, off); err != nil {
			return 0, err
		}
	}
	if off < 0 {
		return 0, f.Invalid("write")
	}
	if len(p) == 0 {
		return 0, nil
	}
	f.node.record(fileChange{data: keep(p), off: off})
	return len(p), nil
}

func (f *memFile) WriteSync(p []byte, off int64) error {
	err := f.enterWrite("write")
	defer f.fs.mu.Unlock()
	if err != nil {
		return err
	}
	if _, err := f.write(p, off); err != nil {
		return err
	}
	f.node.sync()
	return nil
}

func (f *memFile) SyncData() error { return f.Sync() }

func (f *memFile) Sync() error {
	err := f.enter("sync")
	defer f.fs.mu.Unlock()
	if err != nil {
		return err
	}
	f.node.sync()
	return nil
}

func (f *memFile) Allocate(off, n int64) error {
	err := f.enterWrite("allocate")
	defer f.fs.mu.Unlock()
	if err != nil {
		return err
	}
	if off < 0 || n <= 0 {
		return f.Invalid("allocate")
	}
	if end := off + n; end > f.node.data.size {
		f.node.record(fileChange{size: end})
	}
	return nil
}

func (f *memFile) Truncate(size int64) error {
	err := f.enterWrite("truncate")
	defer f.fs.mu.Unlock()
	if err != nil {
		return err
	}
	if size < 0 {
		return f.Invalid("truncate")
	}
	f.node.record(fileChange{size: size})
	return nil
}

func (f *memFile) Size() (int64, error) {
	err := f.enter("size")
	defer f.fs.mu.Unlock()
	return f.node.data.size, err
}

// Map returns a copy, so later changes of the file do not appear in it.
func (f *memFile) Map(size int64) (vfs.Mapping, error) {
	err := f.enter("map")
	defer f.fs.mu.Unlock()
	if err != nil {
		return nil, err
	}
	if size < 0 || size > f.node.data.size {
		return nil, fmt.Errorf("vfs: map %s: %d of %d bytes: %w", f.Name(), size, f.node.data.size, vfs.ErrFault)
	}
	return vfs.BytesMapping(f.node.data.slice(0, size)), nil
}

// record applies a change and stores it until the next sync.
func (n *node) record(c fileChange) {
	n.data.change(c)
	n.pending = append(n.pending, c)
}

// sync makes pending changes durable. Of changes that a failed sync has lost,
// the parts that later changes do not overwrite stay pending.
func (n *node) sync() {
	var kept []fileChange
	for _, c := range n.pending {
		if c.lost {
			kept = append(kept, c)
			continue
		}
		n.durable.change(c)
		if len(kept) > 0 {
			kept = c.overwrite(kept)
		}
	}
	n.pending = kept
}

// overwrite returns the parts of older changes that c does not overwrite.
func (c fileChange) overwrite(older []fileChange) (left []fileChange) {
	from, to := c.off, c.off+int64(len(c.data))
	if c.data == nil {
		from, to = c.size, math.MaxInt64 // removes everything beyond the new length
	}
	for _, o := range older {
		end := o.off + int64(len(o.data))
		switch {
		case o.data == nil:
			if c.data != nil {
				left = append(left, o)
			}
		case end <= from || o.off >= to:
			left = append(left, o)
		default:
			if o.off < from {
				left = append(left, fileChange{data: o.data[:from-o.off], off: o.off, lost: true})
			}
			if end > to {
				left = append(left, fileChange{data: o.data[to-o.off:], off: to, lost: true})
			}
		}
	}
	return left
}
