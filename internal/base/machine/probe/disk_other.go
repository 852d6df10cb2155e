//go:build !linux

package probe

// Forget does nothing on this platform, so figures for cold reads include the
// page cache.
func Forget(string) error { return nil }

func FileSystem(string) string { return "unknown" }
