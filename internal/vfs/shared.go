package vfs

import (
	"errors"
	"fmt"
)

// A Shared is a file whose bytes are written without a system call, through a shared mapping.
// Written bytes are in the page cache, so they survive the end of the process, even by
// SIGKILL. Only Sync makes them survive a power cut. Calls for different ranges may run
// concurrently.
type Shared interface {
	// Put copies p to off. It returns false, and may have copied a part of p, if the pages
	// are not ready: writing to them could wait for the device. The system makes pages
	// read-only when it writes them back. Where the system does not tell that, Put takes the
	// page fault.
	Put(p []byte, off int64) bool
	// Reset zeroes the first used of the size bytes at off, and makes the pages of all size
	// bytes ready. The other bytes must be zero. Reset may wait for the device.
	Reset(off, used, size int64) error
	// Sync makes the bytes durable.
	Sync() error
	// Close ends the mapping and leaves the file open.
	Close() error
}

// Share maps the first size bytes of f, which must be zeros that were written. f must not have
// the flag Direct. Errors: errors.ErrUnsupported, and those of the system.
func Share(f File, size int64) (Shared, error) {
	switch f := f.(type) {
	case *diskFile:
		return shareDisk(f, size)
	case *memFile, *faultyFile:
		return simulatedShared{f}, nil
	}
	return nil, fmt.Errorf("vfs: share %s: %w", f.Name(), errors.ErrUnsupported)
}

// simulatedShared turns stores into writes, so that simulated crashes and faults reach them.
type simulatedShared struct{ file File }

func (s simulatedShared) Put(p []byte, off int64) bool {
	_, err := s.file.WriteAt(p, off)
	return err == nil
}

func (s simulatedShared) Reset(off, used, _ int64) (err error) {
	if used > 0 {
		_, err = s.file.WriteAt(make([]byte, used), off)
	}
	return err
}

func (s simulatedShared) Sync() error  { return s.file.SyncData() }
func (s simulatedShared) Close() error { return nil }
