package bench

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"

	"golang.org/x/sys/unix"
)

func fileSystemBytes(dir string) (int64, error) {
	var st unix.Statfs_t
	err := unix.Statfs(dir, &st)
	return int64(st.Blocks) * int64(st.Frsize), err
}

// mountSmallDisk mounts a file system of smallDiskBytes at point: ext4 in the new file image,
// or tmpfs if that fails. The note says which.
func mountSmallDisk(point, image string) (note string, unmount func(), err error) {
	unmount = func() { unix.Unmount(point, unix.MNT_DETACH) } // the loop device is freed with its mount
	errExt4 := mountExt4(point, image)
	if errExt4 == nil {
		return "on ext4 in a file", unmount, nil
	}
	if err := unix.Mount("tmpfs", point, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, fmt.Sprint("size=", smallDiskBytes)); err != nil {
		return "", nil, fmt.Errorf("ext4: %w; tmpfs: %w", errExt4, err)
	}
	return "on tmpfs, where the system counts no bytes written", unmount, nil
}

func mountExt4(point, image string) error {
	if err := os.WriteFile(image, nil, 0o600); err != nil {
		return err
	}
	if err := os.Truncate(image, smallDiskBytes); err != nil {
		return err
	}
	for _, args := range [][]string{{"mkfs.ext4", "-q", "-F", image}, {"mount", "-t", "ext4", "-o", "loop,nosuid,nodev", image, point}} {
		cmd := exec.Command(args[0], args[1:]...)
		dieWithParent(cmd) // a Ctrl-C must not end mount between its work and its answer
		if out, err := cmd.CombinedOutput(); err != nil {
			line, _, _ := bytes.Cut(out, []byte("\n"))
			return fmt.Errorf("%s: %w%s", args[0], err, prefixed(": ", string(line)))
		}
	}
	return nil
}
