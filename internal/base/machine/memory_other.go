//go:build unix && !linux

package machine

import "golang.org/x/sys/unix"

// installedMemory returns the memory of the machine in bytes, or 0.
func installedMemory() int64 {
	for _, name := range []string{"hw.memsize", "hw.physmem"} { // macOS, FreeBSD
		if n, err := unix.SysctlUint64(name); err == nil {
			return int64(n)
		}
	}
	return 0
}
