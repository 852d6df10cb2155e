//go:build unix && !linux

package vfs

import "golang.org/x/sys/unix"

func pageIn(b []byte) error { return touchPages(b) }

func adviseHuge([]byte) {}

// blockUnit returns the size of the blocks that statfs counts.
func blockUnit(st *unix.Statfs_t) int64 { return int64(st.Bsize) }
