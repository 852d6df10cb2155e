package vfs

import (
	"io/fs"
	"os"
	"sync"

	"golang.org/x/sys/windows"

	"peregrine/internal/base/machine"
)

// systemFile is an open file that can be renamed and removed. names_windows.go replaces its handle for that.
type systemFile struct {
	name string
	flag int
	lock func(windows.Handle) error // locks a new handle; nil: the file has no lock

	path string // the present name, guarded by opened

	mu   sync.RWMutex // calls hold it shared, so a handle is replaced only between calls
	file *os.File     // stays closed if the file could not be opened again
}

func openFile(name string, flag int) (*systemFile, error) {
	opened.moving.RLock()
	defer opened.moving.RUnlock()
	file, err := machine.OpenFile(name, flag, 0)
	if err != nil {
		return nil, err
	}
	f := &systemFile{name: name, flag: flag &^ (os.O_CREATE | os.O_EXCL), file: file}
	opened.add(f, name)
	return f, nil
}

func (f *systemFile) Close() error {
	opened.moving.RLock()
	defer opened.moving.RUnlock()
	opened.drop(f)
	return f.release()
}

// release closes the handle. Windows may take its time to free the lock of a closed handle, so release unlocks first.
func (f *systemFile) release() error {
	if f.lock != nil {
		_ = windows.UnlockFileEx(windows.Handle(f.file.Fd()), 0, 1, 0, lockedByte()) // fails if the lock was refused
	}
	return f.file.Close()
}

// reopen opens the file at path after release.
func (f *systemFile) reopen(path string) error {
	file, err := machine.OpenFile(path, f.flag, 0)
	if err != nil {
		return err
	}
	f.file = file
	if f.lock != nil {
		return f.lock(windows.Handle(file.Fd()))
	}
	return nil
}

func (f *systemFile) Name() string { return f.name }

// Fd returns a handle that is valid until the next rename.
func (f *systemFile) Fd() uintptr {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.file.Fd()
}

func (f *systemFile) ReadAt(p []byte, off int64) (int, error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.file.ReadAt(p, off)
}

func (f *systemFile) WriteAt(p []byte, off int64) (int, error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.file.WriteAt(p, off)
}

func (f *systemFile) Sync() error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.file.Sync()
}

func (f *systemFile) Truncate(size int64) error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.file.Truncate(size)
}

func (f *systemFile) Stat() (fs.FileInfo, error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if f.file.Fd() == uintptr(windows.InvalidHandle) { // os.File would report an invalid handle
		return nil, &fs.PathError{Op: "stat", Path: f.name, Err: fs.ErrClosed}
	}
	return f.file.Stat()
}
