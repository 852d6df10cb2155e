package vfs

import (
	"fmt"
	"io/fs"
	"sync/atomic"

	"peregrine/internal/base/park"
)

// diskFile is an open file of a Disk.
type diskFile struct {
	*systemFile
	disk    *Disk
	name    string
	fd      int          // descriptor of the file, for calls that os.File does not have
	aligned bool         // opened with Direct, so transfers must be aligned
	direct  atomic.Bool  // transfers bypass the page cache
	closed  atomic.Bool  // the system may have reused fd for another file
	unit    atomic.Int64 // see Sector; 0: not known yet
	kept    bool         // counts toward the files that may stay open
	watched []byte       // see Watch; nobody touches these pages
}

func newDiskFile(d *Disk, name string, f *systemFile, aligned, direct bool) *diskFile {
	file := &diskFile{systemFile: f, disk: d, name: name, fd: int(f.Fd()), aligned: aligned}
	file.direct.Store(direct)
	return file
}

// Name implements File.
func (f *diskFile) Name() string { return f.name }

// Fd returns the descriptor. Unlike the method of os.File, it makes no system call.
func (f *diskFile) Fd() uintptr { return uintptr(f.fd) }

// Close implements File.
func (f *diskFile) Close() error {
	if !f.closed.Swap(true) {
		_ = unmapCounted(f.watched) // no data depend on it
		if f.kept {
			keptFiles.Add(-1)
		}
	}
	return wrap(f.systemFile.Close())
}

// Direct implements File.
func (f *diskFile) Direct() bool { return f.direct.Load() }

// ReadAt implements File.
func (f *diskFile) ReadAt(p []byte, off int64) (int, error) {
	park.Share()
	if f.aligned {
		if err := CheckAligned("read", f.name, p, off); err != nil {
			return 0, err
		}
	}
	n, err := f.systemFile.ReadAt(p, off)
	if f.refused(err) {
		n, err = f.systemFile.ReadAt(p, off)
	}
	return n, err // callers compare with io.EOF, so it is not wrapped
}

// WriteAt implements File.
func (f *diskFile) WriteAt(p []byte, off int64) (int, error) {
	if f.aligned {
		if err := CheckWrite(f, p, off); err != nil {
			return 0, err
		}
	}
	n, err := f.systemFile.WriteAt(p, off)
	if f.refused(err) {
		n, err = f.systemFile.WriteAt(p, off)
	}
	return n, wrap(err)
}

// refused handles file systems that accept direct I/O at open but refuse the
// transfer. It switches the file to the page cache and returns true, and the
// caller tries again. An aligned transfer has no other reason for EINVAL.
func (f *diskFile) refused(err error) bool {
	if err == nil || !refusesDirect(err) || !f.direct.Load() {
		return false
	}
	if clearDirect(f.fd) != nil {
		return false
	}
	f.direct.Store(false)
	f.disk.logRefusal(f.systemFile.Name())
	return true
}

// WriteSync implements File.
func (f *diskFile) WriteSync(p []byte, off int64) error {
	if _, err := f.WriteAt(p, off); err != nil {
		return err
	}
	return f.SyncData()
}

// Sync implements File.
func (f *diskFile) Sync() error { return SyncFailed(wrap(f.systemFile.Sync())) }

// Truncate implements File.
func (f *diskFile) Truncate(size int64) error { return wrap(f.systemFile.Truncate(size)) }

// Allocate implements File.
func (f *diskFile) Allocate(off, n int64) error {
	if f.closed.Load() {
		return fmt.Errorf("vfs: allocate %s: %w", f.name, fs.ErrClosed)
	}
	err := allocate(f.fd, off, n)
	if err == nil {
		return nil
	}
	if !cannotAllocate(err) {
		return fmt.Errorf("vfs: allocate %s: %w", f.name, err)
	}
	size, err := f.Size()
	if err != nil || size >= off+n {
		return err
	}
	return f.Truncate(off + n)
}

// Size implements File.
func (f *diskFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, wrap(err)
	}
	return info.Size(), nil
}
