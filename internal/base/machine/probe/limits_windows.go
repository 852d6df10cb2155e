package probe

import (
	"io/fs"
	"syscall"
)

// Allocated returns the length of a file, which has no holes here.
func Allocated(info fs.FileInfo) int64 { return info.Size() }

// AllowFiles returns need, because Windows has no such limit.
func AllowFiles(need uint64) (uint64, error) { return need, nil }

// SyncAll does nothing.
func SyncAll() {}

// Windows has no such signals, so sending them fails.
const LameDuck, Freeze syscall.Signal = -1, -2
