package probe

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"

	"golang.org/x/sys/unix"
)

// FileSystemBytes returns the size of the file system of dir.
func FileSystemBytes(dir string) (int64, error) {
	var st unix.Statfs_t
	err := unix.Statfs(dir, &st)
	return int64(st.Blocks) * int64(st.Frsize), err
}

// MountSmallDisk mounts a file system of size bytes at point: ext4 in the new file image,
// or tmpfs if that fails. The note says which.
func MountSmallDisk(point, image string, size int64) (note string, unmount func(), err error) {
	unmount = func() { unix.Unmount(point, unix.MNT_DETACH) } // the loop device is freed with its mount
	errExt4 := mountExt4(point, image, size)
	if errExt4 == nil {
		return "on ext4 in a file", unmount, nil
	}
	if err := unix.Mount("tmpfs", point, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, fmt.Sprint("size=", size)); err != nil {
		return "", nil, fmt.Errorf("ext4: %w; tmpfs: %w", errExt4, err)
	}
	return "on tmpfs, where the system counts no bytes written", unmount, nil
}

func mountExt4(point, image string, size int64) error {
	if err := os.WriteFile(image, nil, 0o600); err != nil {
		return err
	}
	if err := os.Truncate(image, size); err != nil {
		return err
	}
	for _, args := range [][]string{{"mkfs.ext4", "-q", "-F", image}, {"mount", "-t", "ext4", "-o", "loop,nosuid,nodev", image, point}} {
		cmd := exec.Command(args[0], args[1:]...)
		DieWithParent(cmd) // a Ctrl-C must not end mount between its work and its answer
		if out, err := cmd.CombinedOutput(); err != nil {
			line, _, _ := bytes.Cut(out, []byte("\n"))
			return fmt.Errorf("%s: %w %s", args[0], err, line)
		}
	}
	return nil
}
