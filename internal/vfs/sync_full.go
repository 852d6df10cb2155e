//go:build unix

package vfs

import (
	"errors"

	"golang.org/x/sys/unix"
)

// fullSync is F_FULLFSYNC of macOS. There, fsync returns while data are still in the disk's own cache; this command
// of fcntl empties that cache, too.
const fullSync = 51

// syncFully is fdatasync for macOS. Network file systems support only fsync.
func syncFully(fd int, fcntl func(fd uintptr, command, arg int) (int, error), fsync func(fd int) error) error {
	_, err := fcntl(uintptr(fd), fullSync, 0)
	if errors.Is(err, unix.ENOTSUP) || errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOTTY) {
		return fsync(fd)
	}
	return err
}
