package vfs

import (
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// dirty reports whether all pages with the n bytes at off are dirty, and not being written back.
// It does not wait. Source: cachestat(2), since Linux 6.5.
func dirty(fd int, off, n int64) bool {
	span := unix.CachestatRange{Off: uint64(off), Len: uint64(n)}
	var st unix.Cachestat_t
	_, _, errno := unix.RawSyscall6(unix.SYS_CACHESTAT, uintptr(fd), uintptr(unsafe.Pointer(&span)), uintptr(unsafe.Pointer(&st)), 0, 0, 0)
	page := int64(os.Getpagesize())
	return errno == 0 && st.Writeback == 0 && int64(st.Dirty) >= (off+n-1)/page-off/page+1
}
