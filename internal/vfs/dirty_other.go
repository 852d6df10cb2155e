//go:build !linux

package vfs

// mayAskDirty returns false, because only Linux tells which pages are dirty.
func mayAskDirty() bool { return false }

func dirty(int, int64, int64) bool { return false }
