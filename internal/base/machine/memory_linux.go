package machine

import "golang.org/x/sys/unix"

// installedMemory returns the memory of the machine in bytes, or 0.
func installedMemory() int64 {
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err != nil {
		return 0
	}
	return int64(info.Totalram) * int64(info.Unit)
}
