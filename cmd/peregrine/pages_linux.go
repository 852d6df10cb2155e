package main

import "golang.org/x/sys/unix"

// avoidHugePages turns them off in a small container. With them, each partly used disk buffer takes 2 MiB outside the memory budget.
func avoidHugePages(container int64) {
	const small = 256 << 20
	if container <= small {
		_ = unix.Prctl(unix.PR_SET_THP_DISABLE, 1, 0, 0, 0)
	}
}
