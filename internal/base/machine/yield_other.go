//go:build !linux

package machine

// YieldThread does nothing on this system.
func YieldThread() {}
