//go:build unix

package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"math/bits"
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// systemFile is an open file that can be renamed and removed.
type systemFile = os.File

func openFile(name string, flag int) (*systemFile, error) { return os.OpenFile(name, flag, 0o640) }

func (*Disk) remove(name string) error                   { return os.Remove(name) }
func (*Disk) rename(from, to string) error               { return os.Rename(from, to) }
func (*Disk) readDir(name string) ([]fs.DirEntry, error) { return os.ReadDir(name) }

func inode(info fs.FileInfo) uint64 { return info.Sys().(*syscall.Stat_t).Ino }

// SyncData implements File.
func (f *diskFile) SyncData() error { return SyncFailed(f.callSync("fdatasync", fdatasync)) }

func (f *diskFile) callSync(op string, call func(fd int) error) error {
	if f.closed.Load() {
		return fmt.Errorf("vfs: %s %s: %w", op, f.name, fs.ErrClosed)
	}
	for {
		err := call(f.fd)
		if err == syscall.EINTR {
			continue
		}
		if err != nil {
			return fmt.Errorf("vfs: %s %s: %w", op, f.name, err)
		}
		return nil
	}
}

// mappedMax bounds mappedBytes: 256 MiB with 32 bits, where the heap needs the addresses, and else more than any disk.
const mappedMax = 1 << (bits.UintSize - 4)

func mapFile(fd int, size int64) ([]byte, error) {
	return unix.Mmap(fd, 0, int(size), unix.PROT_READ, unix.MAP_SHARED)
}

// touchPages brings mapped pages into memory on systems without a call for that purpose.
func touchPages(b []byte) error {
	if err := unix.Mlock(b); err != nil {
		return err
	}
	return unix.Munlock(b)
}

func unmap(b []byte) error { return unix.Munmap(b) }

// lockFile takes a shared or an exclusive lock. On NFS, an exclusive lock needs a file that is
// open for writing, and a shared one a file that is open for reading.
func lockFile(f *os.File, shared bool) error {
	kind := unix.LOCK_EX
	if shared {
		kind = unix.LOCK_SH
	}
	err := unix.Flock(int(f.Fd()), kind|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return ErrLocked
	}
	return err
}

func diskSpace(root string) (Space, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(root, &st); err != nil {
		return Space{}, err
	}
	return spaceOf(&st), nil
}

func spaceOf(st *unix.Statfs_t) Space {
	unit := blockUnit(st)
	return Space{Total: int64(st.Blocks) * unit, Free: int64(st.Bavail) * unit, Reserved: max(int64(st.Bfree)-int64(st.Bavail), 0) * unit}
}

// Allocated implements File.
func (f *diskFile) Allocated() (int64, error) {
	var st unix.Stat_t
	err := unix.Fstat(f.fd, &st)
	return int64(st.Blocks) * 512, wrap(err) // the unit of st_blocks is the same on all file systems
}

// mapPages maps size bytes at an address that is a multiple of hugePage. size
// must be a multiple too.
func mapPages(size int) ([]byte, error) {
	all, err := unix.MmapPtr(-1, 0, nil, uintptr(size+hugePage), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return nil, err
	}
	skip := int(-uintptr(all) & (hugePage - 1))
	if skip > 0 {
		err = unix.MunmapPtr(all, uintptr(skip))
	}
	b := unsafe.Slice((*byte)(unsafe.Add(all, skip)), size)
	if err == nil {
		err = unix.MunmapPtr(unsafe.Add(all, skip+size), uintptr(hugePage-skip))
	}
	adviseHuge(b)
	return b, err
}

func unmapPages(b []byte) { _ = unix.MunmapPtr(unsafe.Pointer(unsafe.SliceData(b)), uintptr(len(b))) }
