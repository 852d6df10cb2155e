package vfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"peregrine/internal/base/machine"
)

// MakeDir creates a directory for data outside of a Disk, and its parents, if they do
// not exist. A power cut does not remove it.
func MakeDir(dir string, mode fs.FileMode) error { return makeRoot(dir, mode, syncAbove) }

// makeRoot creates the directory of a Disk. If the directory is empty, it may be new.
// Then makeRoot calls sync for every directory above it, so that a power cut cannot
// remove the directory with its later content.
func makeRoot(root string, mode fs.FileMode, sync func(dir string) error) error {
	if err := os.MkdirAll(root, mode); err != nil {
		return err
	}
	entries, err := os.ReadDir(root)
	if err != nil || len(entries) > 0 {
		return err
	}
	for dir := filepath.Dir(root); ; dir = filepath.Dir(dir) {
		if err := sync(dir); err != nil {
			return err
		}
		if dir == filepath.Dir(dir) {
			return nil
		}
	}
}

// syncAbove syncs a directory that may belong to another user. It ignores directories
// that this process may not open, and file systems that cannot sync directories.
func syncAbove(dir string) error {
	f, err := machine.OpenDirPath(dir)
	if errors.Is(err, fs.ErrPermission) || machine.IsReadOnly(err) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	if err := syncFolder(f); !machine.IsReadOnly(err) {
		return err
	}
	return nil
}

// syncFolder does nothing on a file system that has no fsync for directories.
func syncFolder(f *os.File) error {
	if err := f.Sync(); !errors.Is(err, syscall.EINVAL) && !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	return nil
}
