//go:build overload && linux

package overload

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

const groupsRoot = "/sys/fs/cgroup"

// A group is a control group. Version 1 has a folder for each controller, and version 2 one for all.
type group struct {
	t       *testing.T
	unified bool              // version 2
	dirs    map[string]string // by controller

	setDiskRate func(bytes int) // per second; nil without a slow disk
}

var groupsMade int

// newGroup makes a group without limits, which ends with the test.
func newGroup(t *testing.T, controllers ...string) *group {
	t.Helper()
	_, err := os.Stat(filepath.Join(groupsRoot, "cgroup.controllers"))
	g := &group{t: t, unified: err == nil, dirs: map[string]string{}}
	groupsMade++
	for _, controller := range controllers {
		var parent string
		switch {
		case g.unified:
			parent, err = delegating(filepath.Join(groupsRoot, ownGroup(t, "")), controllers)
		case controller == "io": // see limitDisk
			continue
		default:
			parent, err = filepath.Join(groupsRoot, controller, ownGroup(t, controller)), nil
			if _, missing := os.Stat(parent); missing != nil { // a container sees its own group at the top
				parent = filepath.Join(groupsRoot, controller)
			}
		}
		dir := filepath.Join(parent, fmt.Sprintf("peregrine-overload-%d-%d", os.Getpid(), groupsMade))
		if err == nil {
			err = os.Mkdir(dir, 0o755)
		}
		if err == nil {
			undoAtEnd(t, `for i in $(seq 600); do rmdir "$0" 2>/dev/null && exit; sleep 0.1; done; rmdir "$0"`, dir)
		} else if !errors.Is(err, fs.ErrExist) {
			t.Fatalf("cannot make a control group for %s: %v\nRun make overload as root, with a writable %s.", controller, err, groupsRoot)
		}
		g.dirs[controller] = dir
	}
	return g
}

// ownGroup returns the path of this process's group for a controller of version 1, or with "" for version 2.
func ownGroup(t *testing.T, controller string) string {
	text, err := os.ReadFile("/proc/self/cgroup")
	harness.Must(t, err)
	for line := range strings.Lines(string(text)) {
		if parts := strings.SplitN(strings.TrimSpace(line), ":", 3); slices.Contains(strings.Split(parts[1], ","), controller) {
			return parts[2]
		}
	}
	return "/"
}

// delegating returns the nearest group of version 2, from dir upwards, that passes the controllers on to its children. A group with
// processes cannot do that, except for the root.
func delegating(dir string, controllers []string) (string, error) {
	for {
		name := filepath.Join(dir, "cgroup.subtree_control")
		text, _ := os.ReadFile(name) // a container may not see the folder
		passed := strings.Fields(string(text))
		if !slices.ContainsFunc(controllers, func(c string) bool { return !slices.Contains(passed, c) }) {
			return dir, nil
		}
		if len(dir) <= len(groupsRoot) {
			return "", fmt.Errorf("the controllers are off; turn them on with: echo +%s >%s", strings.Join(controllers, " +"), name)
		}
		dir = filepath.Dir(dir)
	}
}

// undoAtEnd runs a shell script at the end of the test. The shell already waits now, so it also runs if the test is killed.
func undoAtEnd(t *testing.T, script string, args ...string) {
	cmd := exec.Command("sh", append([]string{"-c", "trap '' HUP INT TERM; read -r line; " + script}, args...)...)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	harness.Must(t, err)
	harness.Must(t, cmd.Start())
	t.Cleanup(func() { harness.Must(t, errors.Join(in.Close(), cmd.Wait())) })
}

// enter returns the beginning of a command line whose program runs in the group.
func (g *group) enter() (command []string) {
	for _, dir := range g.dirs {
		command = append(command, "sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, dir)
	}
	return command
}

func (g *group) write(dir, file, format string, args ...any) {
	g.t.Helper()
	harness.Must(g.t, os.WriteFile(filepath.Join(dir, file), fmt.Appendf(nil, format, args...), 0))
}

// limitCPU sets the quota. A new group has a period of 100 ms.
func (g *group) limitCPU(cores float64) {
	file := "cpu.cfs_quota_us"
	if g.unified {
		file = "cpu.max"
	}
	g.write(g.dirs["cpu"], file, "%.0f", cores*100_000)
}

// limitMemory limits the memory, with the page cache, and forbids swapping.
func (g *group) limitMemory(mib int) {
	dir, limit, swap := g.dirs["memory"], "memory.limit_in_bytes", "memory.swappiness"
	if g.unified {
		limit, swap = "memory.max", "memory.swap.max"
	}
	g.write(dir, limit, "%d", mib<<20)
	if _, err := os.Stat(filepath.Join(dir, swap)); err == nil { // a kernel without swap lacks the file
		g.write(dir, swap, "0")
	}
}

// usedMiB returns the memory that the kernel cannot reclaim.
func (g *group) usedMiB() int {
	if g.unified {
		return g.readMiB("memory.current", "") - g.readMiB("memory.stat", "file ")
	}
	return g.readMiB("memory.usage_in_bytes", "") - g.readMiB("memory.stat", "cache ")
}

// kernelMiB includes the buffers of Unix sockets, but not those of TCP.
func (g *group) kernelMiB() int {
	if g.unified {
		return g.readMiB("memory.stat", "kernel ")
	}
	return g.readMiB("memory.kmem.usage_in_bytes", "")
}

func (g *group) readMiB(file, key string) int {
	text, err := os.ReadFile(filepath.Join(g.dirs["memory"], file))
	harness.Must(g.t, err)
	_, value, _ := strings.Cut("\n"+string(text), "\n"+key)
	var bytes int
	_, err = fmt.Sscan(value, &bytes)
	harness.Must(g.t, err)
	return bytes >> 20
}

// mountDisk mounts an empty file system at dir until the test ends, and returns the number of the device to limit. A control group
// counts requests before the kernel merges neighbours, but a cloud disk counts them afterwards. So there are two loop devices: the
// upper one merges, and the lower one gets the limits. Both go away with the mount.
func mountDisk(t *testing.T, dir string) (device string) {
	undoAtEnd(t, `! mountpoint -q "$0" || umount -l "$0"`, dir)
	out, err := exec.Command("sh", "-ec", `
		mkdir "$0"
		truncate -s 2G "$0.image"
		mkfs.ext4 -q -E lazy_itable_init=1,lazy_journal_init=1 "$0.image"
		lower=$(losetup -f --show "$0.image")
		trap 'losetup -d $upper $lower' EXIT
		upper=$(losetup -f --show --direct-io=on "$lower")
		mount -o noatime,noinit_itable "$upper" "$0"
		mountpoint -x "$lower"`, dir).CombinedOutput()
	if err != nil {
		t.Fatalf("cannot mount a disk: %v: %s\nThis row needs mkfs.ext4, and the right to use loop devices.", err, out)
	}
	return strings.TrimSpace(string(out))
}

// limitDisk limits the reads and the writes of a device, each to the given operations and bytes a second.
func (g *group) limitDisk(device string, operations, bytes int) {
	if g.unified {
		g.write(g.dirs["io"], "io.max", "%s riops=%d wiops=%[2]d rbps=%d wbps=%[3]d", device, operations, bytes)
		return
	}
	// Version 1 charges the writing of cached data to the root. So the limit of this device goes there, and to the group that the
	// server inherits, which is often the same.
	top := filepath.Join(groupsRoot, "blkio")
	for _, dir := range slices.Compact([]string{top, filepath.Join(top, ownGroup(g.t, "blkio"))}) {
		undoAtEnd(g.t, `for file in "$0"/blkio.throttle.*_device; do echo "$1 0" >"$file"; done`, dir, device)
		for _, way := range []string{"read", "write"} {
			g.write(dir, "blkio.throttle."+way+"_iops_device", "%s %d", device, operations)
			g.write(dir, "blkio.throttle."+way+"_bps_device", "%s %d", device, bytes)
		}
	}
}

// newGroupWithSlowDisk returns a group for memory with a slow disk at dir. It changes no other group, so version 1 slows only direct
// and synchronous transfers.
func newGroupWithSlowDisk(t *testing.T, dir string) *group {
	const operations, rate = 1000, 10_000_000
	lower := mountDisk(t, dir)
	if g := newGroup(t, "memory", "io"); g.unified {
		g.setDiskRate = func(bytes int) { g.limitDisk(lower, operations, bytes) }
		g.setDiskRate(rate)
		return g
	}
	upper, err := exec.Command("mountpoint", "-d", dir).Output()
	harness.Must(t, err)
	g := newGroup(t, "memory", "blkio")
	g.setDiskRate = func(bytes int) {
		g.write(g.dirs["blkio"], "blkio.throttle.write_bps_device", "%s %d", strings.TrimSpace(string(upper)), bytes)
	}
	g.setDiskRate(rate)
	return g
}
