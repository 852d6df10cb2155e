package vfs

import (
	"errors"
	"fmt"
)

// A Shared is a file whose bytes are written to the page cache, if possible through a shared mapping. Written bytes survive the end
// of the process, even by SIGKILL. Only Sync makes them survive a power cut. Calls for different ranges may run concurrently.
type Shared interface {
	// Put copies p to off. It returns false, and may have copied a part of p, if the pages are not ready: the system makes pages
	// read-only when it writes them back.
	Put(p []byte, off int64) bool
	// MayWait reports whether Put may wait for the device, in a system call. That is so where the system does not tell which pages
	// are ready.
	MayWait() bool
	// Reset zeroes the first used of the size bytes at off, and makes the pages of all size bytes ready. The other bytes must be zero.
	// Reset may wait for the device, in a system call.
	Reset(off, used, size int64) error
	// Sync makes the bytes durable.
	Sync() error
	// Close ends the mapping and leaves the file open.
	Close() error
}

// Share returns a Shared for the first size bytes of f, which must be zeros that were written. f must not have
// the flag Direct. Errors: errors.ErrUnsupported.
func Share(f File, size int64) (Shared, error) {
	switch f := f.(type) {
	case *diskFile:
		if mappedMax == 0 { // Windows
			break
		}
		if s := mapShared(f, size); s != nil {
			return s, nil
		}
		return writtenShared{file: f, mayWait: true}, nil
	case simulatedFile:
		return writtenShared{file: f}, nil
	}
	return nil, fmt.Errorf("vfs: share %s: %w", f.Name(), errors.ErrUnsupported)
}

// simulatedFile is a file of package simfs.
type simulatedFile interface {
	File
	Simulated()
}

// writtenShared is a Shared without a mapping. Simulated crashes and faults reach its writes.
type writtenShared struct {
	file    File
	mayWait bool
}

// zeros is never written, so it takes no memory.
var zeros [512 << 10]byte

func (s writtenShared) Put(p []byte, off int64) bool {
	_, err := s.file.WriteAt(p, off)
	return err == nil
}

func (s writtenShared) Reset(off, used, _ int64) (err error) {
	for done := int64(0); done < used && err == nil; done += int64(len(zeros)) {
		_, err = s.file.WriteAt(zeros[:min(used-done, int64(len(zeros)))], off+done)
	}
	return err
}

func (s writtenShared) MayWait() bool { return s.mayWait }
func (s writtenShared) Sync() error   { return s.file.SyncData() }
func (s writtenShared) Close() error  { return nil }
