package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

// ErrDisplaced means that another program has removed, moved or replaced a file or directory
// that is in use.
var ErrDisplaced = errors.New("was removed, moved or replaced by another program")

// anchor remembers which directory the root is, while an exclusive lock is held. The open file of
// the lock keeps the system from giving the directory's number to another one.
func (d *Disk) anchor() {
	d.locks.Add(1)
	if info, err := os.Stat(d.root); err == nil {
		os.SameFile(info, info) // on Windows, the first comparison reads the id
		d.anchored.CompareAndSwap(nil, &info)
	}
}

// unanchor undoes anchor.
func (d *Disk) unanchor() {
	if d.locks.Add(-1) == 0 {
		d.anchored.Store(nil)
	}
}

// Verify returns ErrDisplaced if the root is no longer the directory in which the Disk holds a
// lock. Calls that would change the other directory fail in the same way.
func (d *Disk) Verify() error {
	if was := d.anchored.Load(); was != nil && displaced(*was, d.root) {
		return fmt.Errorf("directory %s %w", d.root, ErrDisplaced)
	}
	return nil
}

// displaced reports whether a path leads to nothing, or to something else than was. Other errors
// prove neither.
func displaced(was fs.FileInfo, full string) bool {
	now, err := os.Stat(full)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.ESTALE)
	}
	return !os.SameFile(was, now)
}

// Displaced reports whether name no longer leads to an open file or a lock of this disk.
func (d *Disk) Displaced(open any, name string) bool {
	var f *systemFile
	switch open := open.(type) {
	case *diskFile:
		f = open.systemFile
	case *diskLock:
		f = open.file
	default:
		return false
	}
	full, err := d.path("stat", name)
	if err != nil {
		return false
	}
	was, err := f.Stat()
	return errors.Is(err, syscall.ESTALE) || (err == nil && displaced(was, full))
}

// A Stamp of a directory changes when a name in it changes. The zero value stands for a
// directory that cannot be examined.
type Stamp struct {
	Inode   uint64
	Changed int64 // Unix nanoseconds
	Size    int64 // bytes; grows with the number of names
}

// Stamp returns the stamp of a directory.
func (d *Disk) Stamp(dir string) Stamp {
	full, err := d.path("stat", dir)
	if err != nil {
		return Stamp{}
	}
	info, err := os.Stat(full)
	if err != nil {
		return Stamp{}
	}
	return Stamp{Inode: inode(info), Changed: info.ModTime().UnixNano(), Size: info.Size()}
}
