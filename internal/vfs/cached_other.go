//go:build !linux

package vfs

func readCached(int, []byte, int64) (read, missing bool) { return false, false }

func probeFilter() {}

func prepareWatch(int) bool { return false }

func resident([]byte) bool { return false }
