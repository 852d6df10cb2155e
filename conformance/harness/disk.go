package harness

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
)

// Disk is a folder on a file system of its own, whose power can be cut. The file system lies in a file, and only
// commands that begin with Enter see it. Without the right to mount file systems, the folder is an ordinary one, and a
// power cut loses nothing.
type Disk struct {
	Dir string

	t      *testing.T
	image  string
	holder *exec.Cmd // keeps the disk mounted, in a name space of its own; nil: an ordinary folder
}

// NewDisk mounts an empty disk at a folder, and creates that folder if necessary.
func NewDisk(t *testing.T, dir string) *Disk {
	t.Helper()
	d := &Disk{Dir: dir, t: t, image: filepath.Join(t.TempDir(), "image")}
	Must(d.t, os.MkdirAll(dir, 0o700))
	Must(d.t, os.WriteFile(d.image, nil, 0o600))
	Must(d.t, os.Truncate(d.image, 1<<30))
	out, err := exec.Command("mkfs.ext4", "-q", "-E", "lazy_itable_init=1,lazy_journal_init=1", d.image).CombinedOutput()
	if err == nil {
		err = d.mount()
	}
	if err != nil && os.Geteuid() != 0 {
		t.Log("WEAKENED: without root, each power cut is only a kill")
	} else if err != nil {
		t.Logf("WEAKENED: no disk can be mounted here, so each power cut is only a kill: %v %s", err, out)
	}
	t.Cleanup(d.unmount)
	return d
}

// Enter returns the beginning of a command line whose program sees the disk. It is valid until the next Restart.
func (d *Disk) Enter() []string {
	if d.holder == nil {
		return nil
	}
	return []string{"nsenter", "-m", "-t", strconv.Itoa(d.holder.Process.Pid)}
}

// Cut stops the disk at once. All that was not synced is lost.
func (d *Disk) Cut() {
	d.t.Helper()
	if d.holder != nil {
		Must(d.t, shutDown(filepath.Join("/proc", strconv.Itoa(d.holder.Process.Pid), "root", d.Dir)))
	}
}

// Restart mounts the disk again after Cut. The programs that have used it must have ended.
func (d *Disk) Restart() {
	d.t.Helper()
	if d.holder == nil {
		return
	}
	left := d.image + "+" // the kernel may keep the old file mounted for a moment
	if out, err := exec.Command("cp", "--sparse=always", d.image, left).CombinedOutput(); err != nil {
		d.t.Fatalf("%v %s", err, out)
	}
	d.unmount()
	Must(d.t, os.Remove(d.image))
	d.image = left
	Must(d.t, d.mount())
}

func (d *Disk) mount() error {
	holder := exec.Command("unshare", "-m", "setpriv", "--pdeathsig", "KILL", "sh", "-c",
		`mount -o loop "$0" "$1" && echo mounted && exec cat`, d.image, d.Dir)
	if _, err := holder.StdinPipe(); err != nil { // the holder ends with it
		return err
	}
	out, err := holder.StdoutPipe()
	if err != nil {
		return err
	}
	if err := startProcess(holder); err != nil {
		return err
	}
	if n, err := out.Read(make([]byte, 10)); n == 0 {
		return fmt.Errorf("mount: %w, %w", err, holder.Wait())
	}
	d.holder = holder
	return nil
}

func (d *Disk) unmount() {
	if d.holder != nil {
		_ = d.holder.Process.Kill()
		_ = d.holder.Wait()
		d.holder = nil
	}
}
