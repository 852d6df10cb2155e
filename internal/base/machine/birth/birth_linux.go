package birth

import "golang.org/x/sys/unix"

// Of returns the time of a file's creation in Unix nanoseconds, or 0 if the system does not tell it.
func Of(path string) int64 {
	var s unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_BTIME, &s) != nil || s.Mask&unix.STATX_BTIME == 0 {
		return 0
	}
	return s.Btime.Sec*1e9 + int64(s.Btime.Nsec)
}
