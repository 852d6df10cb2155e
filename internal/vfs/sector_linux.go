package vfs

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// sectorOf returns the sector of a file that is open for direct I/O, or BlockSize if anything is unknown.
func sectorOf(fd int) int64 {
	var (
		file   unix.Statx_t
		system unix.Statfs_t
		kernel unix.Utsname
	)
	if unix.Statx(fd, "", unix.AT_EMPTY_PATH, unix.STATX_DIOALIGN, &file) != nil || file.Mask&unix.STATX_DIOALIGN == 0 {
		return BlockSize
	}
	if unix.Fstatfs(fd, &system) != nil || (system.Type != unix.EXT4_SUPER_MAGIC && system.Type != unix.XFS_SUPER_MAGIC) {
		return BlockSize
	}
	if unix.Uname(&kernel) != nil || !submitsSectors(unix.ByteSliceToString(kernel.Release[:])) {
		return BlockSize
	}
	return deviceSector(fmt.Sprintf("/sys/dev/block/%d:%d", file.Dev_major, file.Dev_minor), int64(file.Dio_offset_align))
}

// submitsSectors reports whether a release of Linux overwrites a part of a block without waiting in the
// submission. ext4 has learnt that in 6.5, with corrections in 6.6.
func submitsSectors(release string) bool {
	var major, minor int
	_, err := fmt.Sscanf(release, "%d.%d", &major, &minor)
	return err == nil && (major > 6 || (major == 6 && minor >= 6))
}

// deviceSector returns the sector of the device with the folder dir in sysfs. align is the file system's unit of
// direct I/O. The logical sector is not enough: a device writes less than a physical one by reading it first.
// Source: Linux, Documentation/ABI/stable/sysfs-block.
func deviceSector(dir string, align int64) int64 {
	if _, err := os.Stat(dir + "/partition"); err == nil {
		dir += "/.." // dir is a link, so the path must not be cleaned
	}
	sector := align
	for _, name := range []string{"physical_block_size", "minimum_io_size"} {
		text, err := os.ReadFile(dir + "/queue/" + name)
		if err != nil {
			return BlockSize
		}
		size, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
		if err != nil || !ValidSector(size) {
			return BlockSize
		}
		sector = max(sector, size)
	}
	if !ValidSector(align) {
		return BlockSize
	}
	return sector
}
