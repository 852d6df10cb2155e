//go:build !linux

package vfs

import "errors"

// directFlag is the open mode for direct I/O, or 0 on systems without it.
const directFlag = 0

func directWorks(*systemFile) bool { return false }

func sectorOf(int) int64 { return BlockSize }

func refusesDirect(error) bool { return false }

func clearDirect(int) error { return errors.ErrUnsupported }

func allocate(int, int64, int64) error { return errors.ErrUnsupported }

func cannotAllocate(err error) bool { return errors.Is(err, errors.ErrUnsupported) }

// FirstHole implements File.
func (*diskFile) FirstHole() (int64, error) { return 0, errors.ErrUnsupported }
