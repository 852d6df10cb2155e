package vfs

import "golang.org/x/sys/unix"

func readCached(fd int, p []byte, off int64) bool {
	n, err := unix.Preadv2(fd, [][]byte{p}, off, unix.RWF_NOWAIT)
	return err == nil && n == len(p)
}
