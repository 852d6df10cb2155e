//go:build !linux

package storebench

// forget does nothing on this platform, so figures for cold reads include the
// page cache.
func forget(string) error { return nil }

func fileSystem(string) string { return "unknown" }
