package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"

	"peregrine/internal/base/machine"
	"peregrine/internal/base/park"
)

// DiskOptions configures a Disk.
type DiskOptions struct {
	// Buffered refuses direct I/O even where the file system has it.
	Buffered bool
	// ReadOnly refuses every call that could change something, with ErrReadOnly.
	// OpenDisk does not create the root, and Lock takes a shared lock on an existing file.
	ReadOnly bool
	// Logf, if set, receives one line if the file system refuses direct I/O.
	Logf func(format string, args ...any)
	// NoDescriptors, if set, makes List, SyncDir and Open for writing wait for a free file descriptor instead of failing. Open
	// for reading then leaves the last ones to them. It is called every ten seconds while a call waits.
	NoDescriptors func(err error)
}

// A Disk is the operating system's file system below one directory.
type Disk struct {
	root    string
	options DiskOptions
	refused atomic.Bool // direct I/O was refused, and the log has the line about it

	shortage shortage

	anchored atomic.Pointer[fs.FileInfo] // the root while a lock is held, see Verify
	locks    atomic.Int64                // number of held exclusive locks
}

// OpenDisk returns the tree below root, which it creates if needed. A new root is durable
// when OpenDisk returns.
func OpenDisk(root string, options DiskOptions) (*Disk, error) {
	probeFilter()
	root, err := filepath.Abs(root)
	if err != nil {
		return nil, fmt.Errorf("vfs: open disk: %w", err)
	}
	if options.ReadOnly {
		if info, err := os.Stat(root); err != nil {
			return nil, fmt.Errorf("vfs: open disk: %w", err)
		} else if !info.IsDir() {
			return nil, fmt.Errorf("vfs: open disk %s: %w", root, syscall.ENOTDIR)
		}
	} else if err := makeRoot(root, 0o750, syncAbove); err != nil {
		return nil, fmt.Errorf("vfs: open disk: %w", err)
	}
	return &Disk{root: root, options: options}, nil
}

// Root returns the absolute path of the tree.
func (d *Disk) Root() string { return d.root }

func (d *Disk) path(op, name string) (string, error) {
	park.Share() // the caller will wait for the disk
	if err := CheckName(op, name); err != nil {
		return "", err
	}
	if op == "remove" || op == "rename" || op == "mkdir" {
		if err := d.mayChange(op, name); err != nil {
			return "", err
		}
	}
	return filepath.Join(d.root, filepath.FromSlash(name)), nil
}

// mayChange returns an error if the disk is read-only, or if its root is displaced.
func (d *Disk) mayChange(op, name string) error {
	if d.options.ReadOnly {
		return PathError(op, name, ErrReadOnly)
	}
	return d.Verify()
}

// Open implements FS.
func (d *Disk) Open(name string, flag Flag) (File, error) {
	full, err := d.path("open", name)
	if err != nil {
		return nil, err
	}
	mode, open := os.O_RDONLY, d.openForReading
	if flag.Writes() {
		if err := d.mayChange("open", name); err != nil {
			return nil, err
		}
		mode, open = os.O_RDWR, d.openForWriting
	}
	if flag&Create != 0 {
		mode |= os.O_CREATE
		if flag&Exclusive != 0 {
			mode |= os.O_EXCL
		}
	}
	f, direct, err := open(full, mode, flag&Direct != 0)
	if err != nil {
		return nil, fmt.Errorf("vfs: %w", err)
	}
	return newDiskFile(d, name, f, flag&Direct != 0, direct), nil
}

// openMode opens a file, with direct I/O if that is wanted and possible.
func (d *Disk) openMode(full string, mode int, wantDirect bool, open func(mode int) (*systemFile, error)) (*systemFile, bool, error) {
	if wantDirect && !d.options.Buffered && directFlag != 0 {
		f, err := open(mode | directFlag)
		if err == nil && directWorks(f) {
			return f, true, nil
		}
		if err != nil && !refusesDirect(err) {
			return nil, false, err
		}
		if err == nil {
			f.Close()
		}
		d.logRefusal(full)
		mode &^= os.O_EXCL // the refused attempt may have created the file
	}
	f, err := open(mode)
	return f, false, err
}

// logRefusal logs once that the file system refuses direct I/O.
func (d *Disk) logRefusal(full string) {
	if !d.refused.Swap(true) && d.options.Logf != nil {
		d.options.Logf("Direct I/O is not available for %q, using the page cache", full)
	}
}

// Remove implements FS.
func (d *Disk) Remove(name string) error {
	full, err := d.path("remove", name)
	if err != nil {
		return err
	}
	return wrap(d.remove(full))
}

// Rename implements FS.
func (d *Disk) Rename(from, to string) error {
	source, err := d.path("rename", from)
	if err != nil {
		return err
	}
	target, err := d.path("rename", to)
	if err != nil {
		return err
	}
	return wrap(d.rename(source, target))
}

// MkdirAll implements FS.
func (d *Disk) MkdirAll(dir string) error {
	full, err := d.path("mkdir", dir)
	if err != nil {
		return err
	}
	return wrap(os.MkdirAll(full, 0o750))
}

// List implements FS.
func (d *Disk) List(dir string) ([]Entry, error) {
	full, err := d.path("list", dir)
	if err != nil {
		return nil, err
	}
	found, err := awaitDescriptor(d, func() ([]fs.DirEntry, error) { return d.readDir(full) })
	if err != nil {
		return nil, wrap(err)
	}
	entries := make([]Entry, 0, len(found))
	for _, e := range found {
		info, err := os.Lstat(filepath.Join(full, e.Name())) // on Windows, the listing has old sizes of open files
		if errors.Is(err, fs.ErrNotExist) {
			continue // the file was removed since the folder was listed
		}
		if err != nil {
			return nil, wrap(err)
		}
		entries = append(entries, entryOf(info))
	}
	return entries, nil
}

// Stat implements FS.
func (d *Disk) Stat(name string) (Entry, error) {
	full, err := d.path("stat", name)
	if err != nil {
		return Entry{}, err
	}
	info, err := os.Stat(full)
	if err != nil {
		return Entry{}, wrap(err)
	}
	return entryOf(info), nil
}

// SyncDir implements FS.
func (d *Disk) SyncDir(dir string) error {
	full, err := d.path("syncdir", dir)
	if err != nil {
		return err
	}
	f, err := awaitDescriptor(d, func() (*os.File, error) { return machine.OpenDirPath(full) })
	if err != nil {
		return wrap(err)
	}
	err = SyncFailed(syncFolder(f))
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	return wrap(err)
}

// Space implements FS.
func (d *Disk) Space() (Space, error) {
	s, err := diskSpace(d.root)
	return s, wrap(err)
}

func entryOf(info fs.FileInfo) Entry {
	e := Entry{Name: info.Name(), Dir: info.IsDir()}
	if !e.Dir {
		e.Size = info.Size()
	}
	return e
}

func wrap(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("vfs: %w", err)
}
