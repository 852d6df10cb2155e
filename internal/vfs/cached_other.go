//go:build !linux

package vfs

func readCached(int, []byte, int64) bool { return false }
