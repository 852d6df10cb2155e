package overlay

import (
	"fmt"
	"io"

	"peregrine/internal/vfs"
	"peregrine/internal/vfs/memtree"
)

// overlayFile is an open file of an Overlay.
type overlayFile struct {
	memtree.Handle // guarded by fs.mu

	fs   *Overlay
	node *layered
}

// enter locks the file system. The caller must unlock it even after an error.
func (f *overlayFile) enter(op string) error {
	f.fs.mu.Lock()
	return f.CheckOpen(op)
}

// enterWrite is like enter, for calls that change the file.
func (f *overlayFile) enterWrite(op string) error {
	if err := f.enter(op); err != nil {
		return err
	}
	return f.CheckWritable(op)
}

func (*overlayFile) Sector() int64 { return vfs.BlockSize }

func (f *overlayFile) Close() error {
	err := f.enter("close")
	defer f.fs.mu.Unlock()
	f.MarkClosed()
	return err
}

func (f *overlayFile) ReadAt(p []byte, off int64) (int, error) {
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
	n := int(min(int64(len(p)), max(f.node.size-off, 0)))
	if err := f.fs.read(f.node, p[:n], off); err != nil {
		return 0, err
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// read fills p, which is within the file. The caller holds o.mu.
func (o *Overlay) read(n *layered, p []byte, off int64) error {
	if shown := min(int64(len(p)), max(n.through-off, 0)); shown > 0 {
		if err := o.readBelow(n, p[:shown], off); err != nil {
			return err
		}
		clear(p[shown:])
	} else {
		clear(p)
	}
	if len(n.blocks) == 0 {
		return nil
	}
	for at := off; at < off+int64(len(p)); at = vfs.AlignDown(at) + vfs.BlockSize {
		if b := n.blocks[at/vfs.BlockSize]; b != nil {
			copy(p[at-off:], b[at%vfs.BlockSize:])
		}
	}
	return nil
}

func (f *overlayFile) WriteAt(p []byte, off int64) (int, error) {
	err := f.enterWrite("write")
	defer f.fs.mu.Unlock()
	if err != nil {
		return 0, err
	}
	if f.Direct() {
		if err := vfs.CheckAligned("write", f.Name(), p, off); err != nil {
			return 0, err
		}
	}
	if off < 0 {
		return 0, f.Invalid("write")
	}
	return f.fs.write(f.node, p, off)
}

// write stores p in blocks of the overlay. The caller holds o.mu.
func (o *Overlay) write(n *layered, p []byte, off int64) (done int, err error) {
	for done < len(p) {
		at := off + int64(done)
		b, err := o.block(n, at/vfs.BlockSize)
		if err != nil {
			return done, err
		}
		done += copy(b[at%vfs.BlockSize:], p[done:])
		n.size = max(n.size, off+int64(done))
	}
	return done, nil
}

// block returns a block of the file that may be changed.
func (o *Overlay) block(n *layered, number int64) ([]byte, error) {
	if b := n.blocks[number]; b != nil {
		return b, nil
	}
	b := make([]byte, vfs.BlockSize)
	from := number * vfs.BlockSize
	if shown := min(vfs.BlockSize, n.through-from); shown > 0 {
		if err := o.readBelow(n, b[:shown], from); err != nil {
			return nil, err
		}
	}
	if n.blocks == nil {
		n.blocks = map[int64][]byte{}
	}
	n.blocks[number] = b
	return b, nil
}

func (f *overlayFile) WriteSync(p []byte, off int64) error {
	_, err := f.WriteAt(p, off)
	return err
}

func (f *overlayFile) SyncData() error { return f.Sync() }

func (f *overlayFile) Sync() error {
	err := f.enter("sync")
	defer f.fs.mu.Unlock()
	return err
}

func (f *overlayFile) Allocate(off, n int64) error {
	err := f.enterWrite("allocate")
	defer f.fs.mu.Unlock()
	if err != nil {
		return err
	}
	if off < 0 || n <= 0 {
		return f.Invalid("allocate")
	}
	f.node.size = max(f.node.size, off+n)
	return nil
}

func (f *overlayFile) Truncate(size int64) error {
	err := f.enterWrite("truncate")
	defer f.fs.mu.Unlock()
	if err != nil {
		return err
	}
	if size < 0 {
		return f.Invalid("truncate")
	}
	n := f.node
	n.size = size
	n.through = min(n.through, size)
	for i, b := range n.blocks {
		switch from := i * vfs.BlockSize; {
		case from >= size:
			delete(n.blocks, i)
		case from+vfs.BlockSize > size:
			clear(b[size-from:])
		}
	}
	return nil
}

func (f *overlayFile) Size() (int64, error) {
	err := f.enter("size")
	defer f.fs.mu.Unlock()
	return f.node.size, err
}

// Map returns a copy, so later changes of the file do not appear in it.
func (f *overlayFile) Map(size int64) (vfs.Mapping, error) {
	err := f.enter("map")
	defer f.fs.mu.Unlock()
	if err != nil {
		return nil, err
	}
	if size < 0 || size > f.node.size {
		return nil, fmt.Errorf("vfs: map %s: %d of %d bytes: %w", f.Name(), size, f.node.size, vfs.ErrFault)
	}
	b := make([]byte, size)
	if err := f.fs.read(f.node, b, 0); err != nil {
		return nil, err
	}
	return vfs.BytesMapping(b), nil
}
