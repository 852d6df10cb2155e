//go:build unix

package probe

import (
	"io/fs"
	"syscall"
)

// statBlock is the unit in which stat(2) counts the space of a file.
const statBlock = 512

// Allocated returns the disk space of a file in bytes.
func Allocated(info fs.FileInfo) int64 { return info.Sys().(*syscall.Stat_t).Blocks * statBlock }

// AllowFiles raises the limit of open files if it is below need, and returns the new limit.
func AllowFiles(need uint64) (uint64, error) {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil || uint64(limit.Cur) >= need {
		return uint64(limit.Cur), err
	}
	limit.Cur = limit.Max
	return uint64(limit.Max), syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit)
}

// SyncAll writes the changes of all file systems.
func SyncAll() { syscall.Sync() }

// These signals begin lame duck mode, and freeze a process.
const LameDuck, Freeze = syscall.SIGUSR2, syscall.SIGSTOP
