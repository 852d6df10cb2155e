//go:build unix && !linux && !darwin

package vfs

import "golang.org/x/sys/unix"

// fdatasync is fsync on systems where the cheaper call is missing or weaker.
func fdatasync(fd int) error { return unix.Fsync(fd) }
