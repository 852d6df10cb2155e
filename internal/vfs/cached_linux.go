package vfs

import (
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

func readCached(fd int, p []byte, off int64) (read, missing bool) {
	n, err := unix.Preadv2(fd, [][]byte{p}, off, unix.RWF_NOWAIT)
	return err == nil && n == len(p), err == unix.EAGAIN || (err == nil && n < len(p))
}

// prepareWatch keeps reads from updating the access time, which may wait for the journal. Only the owner of a file may do that, and
// mincore tells the truth only to the owner and to writers.
func prepareWatch(fd int) bool {
	if !mayCall(unix.SYS_MINCORE) {
		return false
	}
	_, err := unix.FcntlInt(uintptr(fd), unix.F_SETFL, unix.O_NOATIME)
	return err == nil
}

// resident reports whether a few mapped pages are all in memory.
func resident(b []byte) bool {
	var states [8]byte
	n := (len(b) + os.Getpagesize() - 1) / os.Getpagesize()
	if n == 0 || n > len(states) {
		return false
	}
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)), uintptr(unsafe.Pointer(&states)))
	for _, state := range states[:n] {
		if state&1 == 0 {
			return false
		}
	}
	return errno == 0
}
