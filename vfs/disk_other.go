//go:build unix && !linux

package vfs

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// directFlag is the open mode for direct I/O, or 0 on systems without it.
const directFlag = 0

func directWorks(*os.File) bool { return false }

func sectorOf(int) int64 { return BlockSize }

func refusesDirect(error) bool { return false }

func clearDirect(int) error { return unix.ENOTSUP }

func allocate(int, int64, int64) error { return unix.ENOTSUP }

func cannotAllocate(err error) bool { return errors.Is(err, unix.ENOTSUP) }

func adviseHuge([]byte) {}

// blockUnit returns the size of the blocks that statfs counts.
func blockUnit(st *unix.Statfs_t) int64 { return int64(st.Bsize) }
