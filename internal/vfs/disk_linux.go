package vfs

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// directFlag is the open mode for direct I/O, or 0 on systems without it.
const directFlag = unix.O_DIRECT

// directWorks reports whether f accepts transfers aligned to BlockSize. If the
// kernel cannot tell, it returns true, and the first transfer shows whether that
// is right.
func directWorks(f *os.File) bool {
	var st unix.Statx_t
	err := unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_DIOALIGN, &st)
	if err != nil || st.Mask&unix.STATX_DIOALIGN == 0 {
		return true
	}
	return st.Dio_offset_align != 0 && st.Dio_offset_align <= BlockSize && st.Dio_mem_align <= BlockSize
}

func refusesDirect(err error) bool {
	return errors.Is(err, unix.EINVAL) || errors.Is(err, unix.EOPNOTSUPP)
}

// clearDirect turns direct I/O off for an open descriptor.
func clearDirect(fd int) error {
	flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFL, 0)
	if err != nil {
		return err
	}
	_, err = unix.FcntlInt(uintptr(fd), unix.F_SETFL, flags&^unix.O_DIRECT)
	return err
}

// FirstHole implements File.
func (f *diskFile) FirstHole() (int64, error) { return f.Seek(0, unix.SEEK_HOLE) }

func fdatasync(fd int) error { return unix.Fdatasync(fd) }

func allocate(fd int, off, n int64) error {
	for {
		if err := unix.Fallocate(fd, 0, off, n); err != unix.EINTR {
			return err
		}
	}
}

func cannotAllocate(err error) bool {
	return errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOSYS)
}

// pageIn brings mapped pages into memory, so that reading them causes no page fault.
func pageIn(b []byte) error {
	err := unix.Madvise(b, unix.MADV_POPULATE_READ)
	if err == unix.EINVAL { // before Linux 5.14
		return touchPages(b)
	}
	return err
}

// adviseHuge asks for huge pages. An error is ignored, because small pages work
// too.
func adviseHuge(b []byte) { _ = unix.Madvise(b, unix.MADV_HUGEPAGE) }

// blockUnit returns the size of the blocks that statfs counts. Bsize is only the preferred size
// of a transfer, which is 256 times larger on virtiofs.
func blockUnit(st *unix.Statfs_t) int64 {
	if st.Frsize > 0 {
		return int64(st.Frsize)
	}
	return int64(st.Bsize)
}
