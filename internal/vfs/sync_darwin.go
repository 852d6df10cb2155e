package vfs

import "golang.org/x/sys/unix"

func fdatasync(fd int) error { return syncFully(fd, unix.FcntlInt, unix.Fsync) }

// This does not compile if fullSync has the wrong value.
var _ = [1]struct{}{}[fullSync-unix.F_FULLFSYNC]
