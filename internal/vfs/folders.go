package vfs

import (
	"errors"
	"io/fs"
	"path"
	"syscall"
)

// overlayfs refuses to rename a directory of a lower layer, with EXDEV. These functions then work on its entries, which is not atomic.

// RemoveFolder removes a folder if it exists. It renames the folder to aside first, so that a crash leaves no incomplete
// folder with the old name.
func RemoveFolder(fsys FS, name, aside string) error {
	err := fsys.Rename(name, aside)
	if errors.Is(err, syscall.EXDEV) {
		err = RemoveAll(fsys, name)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := fsys.SyncDir(path.Dir(name)); err != nil {
		return err
	}
	return RemoveAll(fsys, aside)
}

// Move renames a file or folder. After a crash, each file is in one of the two places.
func Move(fsys FS, from, to string) error {
	refusal := fsys.Rename(from, to)
	if !errors.Is(refusal, syscall.EXDEV) {
		return refusal
	}
	entries, err := fsys.List(from)
	if err != nil {
		return refusal
	}
	if err := MakeDirs(fsys, to); err != nil {
		return err
	}
	for _, e := range entries {
		if err := Move(fsys, path.Join(from, e.Name), path.Join(to, e.Name)); err != nil {
			return err
		}
	}
	if err := fsys.SyncDir(to); err != nil {
		return err
	}
	return fsys.Remove(from)
}
