package bench

import (
	"fmt"
	"os"
	"path/filepath"

	"peregrine/internal/base/machine/probe"
)

// smallDiskBytes is the size of the device below a small file system. The file system's own
// data takes a part of it.
const smallDiskBytes = 64 * mebibyte

// checkSmallDisk returns an error unless dir is on a file system of about smallDiskBytes. On
// a larger one, a scenario would pass without showing anything.
func checkSmallDisk(dir string) error {
	if dir == "" {
		return nil
	}
	size, err := probe.FileSystemBytes(dir)
	if err != nil {
		return fmt.Errorf("--small-disk: %s: %w", dir, err)
	}
	if size > smallDiskBytes || size < smallDiskBytes/4*3 {
		return fmt.Errorf("--small-disk: %s is on a file system of %d MiB; it must have 48 to 64 MiB", dir, size/mebibyte)
	}
	return nil
}

// moveToSmallDisk puts the server's data into a new folder below b.SmallDisk, or on a file
// system that st.remove unmounts.
func (b *Bench) moveToSmallDisk(st *store) error {
	removeRest := st.remove
	if b.SmallDisk != "" {
		dir, err := os.MkdirTemp(b.SmallDisk, "bench-*")
		if err != nil {
			return err
		}
		st.data, st.note = dir, "on the file system of --small-disk"
		st.remove = func() { os.RemoveAll(dir); removeRest() }
		return nil
	}
	point := filepath.Join(st.dir, "disk")
	if err := os.Mkdir(point, 0o700); err != nil {
		return err
	}
	note, unmount, err := probe.MountSmallDisk(point, filepath.Join(st.dir, "disk.img"), smallDiskBytes)
	if err != nil {
		return fmt.Errorf("%w: needs a file system of 64 MiB: name a folder on one with --small-disk, or run as root (%w)", ErrSkipped, err)
	}
	st.data, st.note = filepath.Join(point, "store"), note
	st.remove = func() { unmount(); removeRest() }
	return nil
}
