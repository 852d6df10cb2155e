package harness

import (
	"os"

	"golang.org/x/sys/unix"
)

// shutDown stops the ext4 file system of a folder, without writing its journal or its cached data.
func shutDown(dir string) error {
	root, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	const shutdown, withoutLog = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH
	return unix.IoctlSetPointerInt(int(root.Fd()), shutdown, withoutLog)
}
