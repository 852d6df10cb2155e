package harness

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
)

// Volume is a folder on a small tmpfs. Only commands that begin with Enter see it.
type Volume struct {
	Path string // the folder as the test sees it

	t      *testing.T
	holder string // id of the process that keeps the file system mounted
}

// NewVolume mounts an empty file system of size bytes at a folder. It skips the test without the right to do that.
func NewVolume(t *testing.T, dir string, size int) *Volume {
	t.Helper()
	holder := exec.Command("unshare", "-rm", "sh", "-c", `mkdir -p "$1" && mount -t tmpfs -o size="$0" tmpfs "$1" && echo mounted && exec cat`,
		strconv.Itoa(size), dir)
	in, inErr := holder.StdinPipe() // the holder ends with it
	out, outErr := holder.StdoutPipe()
	if err := errors.Join(inErr, outErr, startProcess(holder)); err != nil {
		t.Skipf("no file system can be mounted here, the simulation tests the same: %v", err)
	}
	t.Cleanup(func() { _ = errors.Join(in.Close(), holder.Wait()) })
	if n, err := out.Read(make([]byte, 10)); n == 0 {
		t.Skipf("no file system can be mounted here, the simulation tests the same: %v", err)
	}
	pid := strconv.Itoa(holder.Process.Pid)
	return &Volume{Path: filepath.Join("/proc", pid, "root", dir), t: t, holder: pid}
}

// Enter returns the beginning of a command line whose program sees the volume.
func (v *Volume) Enter() []string {
	return []string{"nsenter", "-U", "-m", "--preserve-credentials", "-t", v.holder}
}

// Fill takes all free space, as another program would.
func (v *Volume) Fill() {
	v.t.Helper()
	f, err := os.OpenFile(filepath.Join(v.Path, "other"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		v.t.Fatal(err)
	}
	defer f.Close()
	for piece := make([]byte, 1<<20); err == nil; {
		_, err = f.Write(piece)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		v.t.Fatal(err)
	}
}

// Release returns the space that Fill has taken.
func (v *Volume) Release() {
	v.t.Helper()
	if err := os.Remove(filepath.Join(v.Path, "other")); err != nil {
		v.t.Fatal(err)
	}
}
