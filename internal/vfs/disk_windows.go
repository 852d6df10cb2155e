package vfs

import (
	"errors"
	"io/fs"

	"golang.org/x/sys/windows"
)

// mappedMax is 0, because Windows neither cuts nor replaces a file that is mapped.
const mappedMax = 0

func mapFile(int, int64) ([]byte, error) { return nil, errors.ErrUnsupported }
func pageIn([]byte) error                { return errors.ErrUnsupported }
func unmap([]byte) error                 { return errors.ErrUnsupported }
func mapPages(int) ([]byte, error)       { return nil, errors.ErrUnsupported }
func unmapPages([]byte)                  {}

// inode returns 0, because Windows tells the id of a file only through a handle.
func inode(fs.FileInfo) uint64 { return 0 }

// SyncData implements File. FlushFileBuffers covers the bytes, the length and the cache of the device.
func (f *diskFile) SyncData() error { return f.Sync() }

// lockFile takes a shared or an exclusive lock.
func lockFile(f *systemFile, shared bool) error {
	f.lock = func(h windows.Handle) error { return lockHandle(h, shared) }
	return f.lock(windows.Handle(f.Fd()))
}

// lockHandle locks one byte far beyond the end of the file, because other processes cannot read locked bytes.
func lockHandle(h windows.Handle, shared bool) error {
	flags := uint32(windows.LOCKFILE_FAIL_IMMEDIATELY)
	if !shared {
		flags |= windows.LOCKFILE_EXCLUSIVE_LOCK
	}
	err := windows.LockFileEx(h, flags, 0, 1, 0, lockedByte())
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		return ErrLocked
	}
	return err
}

func lockedByte() *windows.Overlapped { return &windows.Overlapped{Offset: 1 << 30} }

func diskSpace(root string) (Space, error) {
	var free, total uint64
	wide, err := windows.UTF16PtrFromString(root + `\`) // the name of a share must end so
	if err == nil {
		err = windows.GetDiskFreeSpaceEx(wide, &free, &total, nil)
	}
	return Space{Total: int64(total), Free: int64(free)}, err
}

// Allocated implements File.
func (*diskFile) Allocated() (int64, error) { return 0, errors.ErrUnsupported }
