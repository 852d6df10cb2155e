//go:build !linux

package vfs

// mapShared returns nil, because only Linux tells which pages are ready.
func mapShared(*diskFile, int64) Shared { return nil }
