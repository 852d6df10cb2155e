package vfs

import (
	"errors"
	"math/rand/v2"

	"peregrine/internal/base/machine"
)

// NoRoom tells whether a call failed because the disk is full, or a quota, and may be
// repeated when there is room again. After a failed sync it may not: what it should have
// covered is presumed lost, whatever the reason.
func NoRoom(err error) bool {
	var failed *syncError
	return machine.IsFull(err) && !errors.As(err, &failed)
}

// Reserve makes a file occupy size bytes of the disk, so that removing the file frees them.
// The file must not be Direct, and its content is undefined afterwards.
//
// Allocate leaves a hole on macOS, on ZFS and on NFS before 4.2. Reserve then writes random
// bytes, because a file system with compression stores no zeros.
func Reserve(f File, size int64) error {
	if err := f.Allocate(0, size); err != nil {
		return err
	}
	n, err := f.Allocated()
	if errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	if err != nil || n >= size {
		return err
	}
	random := rand.NewChaCha8([32]byte{})
	piece := make([]byte, min(size, 256<<10))
	for off := int64(0); off < size; off += int64(len(piece)) {
		random.Read(piece) // never fails
		if _, err := f.WriteAt(piece[:min(int64(len(piece)), size-off)], off); err != nil {
			return err
		}
	}
	return f.SyncData()
}

// syncError is the failure of a sync.
type syncError struct{ error }

func (e *syncError) Unwrap() error { return e.error }

// SyncFailed marks err as the failure of a sync, for NoRoom. It returns nil for nil.
func SyncFailed(err error) error {
	if err == nil {
		return nil
	}
	return &syncError{err}
}
