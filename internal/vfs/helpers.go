package vfs

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
)

// ErrTooLong means that a file is longer than the caller allows.
var ErrTooLong = errors.New("vfs: file is longer than allowed")

// ReadFile returns the whole content of a file of at most max bytes.
func ReadFile(fsys FS, name string, max int64) ([]byte, error) {
	f, err := fsys.Open(name, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	if size > max {
		return nil, fmt.Errorf("vfs: read %s: %d bytes: %w", name, size, ErrTooLong)
	}
	b := make([]byte, size)
	if n, err := f.ReadAt(b, 0); n < len(b) {
		if err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		return nil, fmt.Errorf("vfs: read %s: %w", name, err)
	}
	return b, nil
}

// freshSuffix is at the end of a file's name until the file is complete.
const freshSuffix = ".new"

// Unfinished returns the name under which WriteFile and WriteTwice write a file until
// it is complete. A crash may leave such a file; the next write removes it.
func Unfinished(name string) string { return name + freshSuffix }

// WriteFile replaces a file. After a crash the file has either the old or the
// new content, complete: WriteFile writes name.new, syncs it, renames it and
// syncs the directory. Each name must have only one writer at a time.
func WriteFile(fsys FS, name string, data []byte) error { return replace(fsys, data, name) }

// WriteTwice writes data to two files in one directory. After a crash at least one of
// them has the old or the new content, complete.
//
// With inPlace it overwrites the files, which is cheapest. This process must have
// replaced them before. Without inPlace it replaces them as WriteFile does. Then the
// result does not depend on data that an earlier process failed to sync but that the
// page cache still shows. A full disk has no space for new files, so two equal files
// are overwritten then, if the data fit into their blocks.
func WriteTwice(fsys FS, names [2]string, data []byte, inPlace bool) error {
	if !inPlace {
		err := replace(fsys, data, names[:]...)
		if !NoRoom(err) {
			return err
		}
		if ok, failure := secureTwins(fsys, names, int64(len(data))); !ok {
			return cmp.Or(failure, err)
		}
	}
	for _, name := range names {
		if err := overwrite(fsys, name, data); err != nil {
			return fmt.Errorf("vfs: write %s: %w", name, err)
		}
	}
	return nil
}

// secureTwins prepares overwriting two files with size bytes after replace has found no space. It reports whether the
// files are equal and large enough. The second one is then durable, whatever the page cache had of it.
func secureTwins(fsys FS, names [2]string, size int64) (ok bool, err error) {
	var contents [2][]byte
	for i, name := range names {
		_ = fsys.Remove(name + freshSuffix) // returns its space; the next replace tries again
		if contents[i], err = ReadFile(fsys, name, twinBytesMax); err != nil {
			contents[i] = nil
		}
	}
	if contents[0] == nil || !bytes.Equal(contents[0], contents[1]) || size > AlignUp(int64(len(contents[0]))) {
		return false, nil
	}
	if err := fsys.SyncDir(path.Dir(names[0])); err != nil {
		return false, err
	}
	err = overwrite(fsys, names[1], contents[1])
	return err == nil, err
}

// twinBytesMax bounds the files that secureTwins compares.
const twinBytesMax = 64 << 20

// replace replaces the content of files in one directory.
func replace(fsys FS, data []byte, names ...string) error {
	for _, name := range names {
		if err := fsys.Remove(name + freshSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := overwrite(fsys, name+freshSuffix, data); err != nil {
			return err
		}
	}
	for _, name := range names {
		if err := fsys.Rename(name+freshSuffix, name); err != nil {
			return err
		}
	}
	return fsys.SyncDir(path.Dir(names[0]))
}

// overwrite writes a file from its beginning and syncs it. It creates the file if
// necessary.
func overwrite(fsys FS, name string, data []byte) (err error) {
	f, err := fsys.Open(name, Write|Create)
	if err != nil {
		return err
	}
	defer func() {
		if closeErr := f.Close(); err == nil {
			err = closeErr
		}
	}()
	if _, err := f.WriteAt(data, 0); err != nil {
		return err
	}
	size, err := f.Size()
	if err != nil {
		return err
	}
	if size > int64(len(data)) {
		if err := f.Truncate(int64(len(data))); err != nil {
			return err
		}
	}
	return f.SyncData()
}

// CopyFile copies an open file to a new name. After a crash the copy is complete or missing.
func CopyFile(fsys FS, name string, from File) (err error) {
	if err := RemoveAll(fsys, name+freshSuffix); err != nil {
		return err
	}
	to, err := fsys.Open(name+freshSuffix, Create)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, to.Close()) }()
	piece := Buffer(1 << 20)
	for off, last := int64(0), false; !last; off += int64(len(piece)) {
		n, err := from.ReadAt(piece, off)
		if last = n < len(piece); err != nil && err != io.EOF {
			return err
		}
		if _, err := to.WriteAt(piece[:n], off); err != nil {
			return err
		}
	}
	if err := to.SyncData(); err != nil {
		return err
	}
	if err := fsys.Rename(name+freshSuffix, name); err != nil {
		return err
	}
	return fsys.SyncDir(path.Dir(name))
}

// MakeDirs creates a directory and its parents, and makes their names durable.
func MakeDirs(fsys FS, dir string) error {
	err := fsys.MkdirAll(dir)
	for ; err == nil && dir != "."; dir = path.Dir(dir) {
		err = fsys.SyncDir(path.Dir(dir))
	}
	return err
}

// RemoveAll removes a file, or a directory with its content. It is no error if
// there is nothing of that name. It does not sync the parent directory.
func RemoveAll(fsys FS, name string) error {
	entry, err := fsys.Stat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if entry.Dir {
		entries, err := fsys.List(name)
		if err != nil {
			return err
		}
		for _, e := range entries {
			if err := RemoveAll(fsys, path.Join(name, e.Name)); err != nil {
				return err
			}
		}
	}
	return fsys.Remove(name)
}
