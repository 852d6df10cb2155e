//go:build overload && linux

package overload

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// A group is a cgroup that can also limit memory and disks.
type group struct {
	*harness.Cgroup
	t *testing.T

	setDiskRate func(bytes int) // per second; nil without a slow disk
}

func newGroup(t *testing.T, controllers ...string) *group {
	t.Helper()
	g, err := harness.NewCgroup(t, controllers...)
	if err != nil {
		t.Fatalf("cannot make a cgroup: %v\nRun make overload as root, with a writable %s.", err, harness.CgroupRoot)
	}
	return &group{Cgroup: g, t: t}
}

// limitMemory limits the memory, with the page cache, and forbids swapping.
func (g *group) limitMemory(mib int) {
	dir, limit, swap := g.Dirs["memory"], "memory.limit_in_bytes", "memory.swappiness"
	if g.Unified {
		limit, swap = "memory.max", "memory.swap.max"
	}
	g.Write(dir, limit, "%d", mib<<20)
	if _, err := os.Stat(filepath.Join(dir, swap)); err == nil { // a kernel without swap lacks the file
		g.Write(dir, swap, "0")
	}
}

// usedMiB returns the memory that the kernel cannot reclaim.
func (g *group) usedMiB() int {
	if g.Unified {
		return g.readMiB("memory.current", "") - g.readMiB("memory.stat", "file ")
	}
	return g.readMiB("memory.usage_in_bytes", "") - g.readMiB("memory.stat", "cache ")
}

// kernelMiB includes the buffers of Unix sockets, but not those of TCP.
func (g *group) kernelMiB() int {
	if g.Unified {
		return g.readMiB("memory.stat", "kernel ")
	}
	return g.readMiB("memory.kmem.usage_in_bytes", "")
}

func (g *group) readMiB(file, key string) int {
	text, err := os.ReadFile(filepath.Join(g.Dirs["memory"], file))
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
	harness.UndoAtEnd(t, `! mountpoint -q "$0" || umount -l "$0"`, dir)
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
	if g.Unified {
		g.Write(g.Dirs["io"], "io.max", "%s riops=%d wiops=%[2]d rbps=%d wbps=%[3]d", device, operations, bytes)
		return
	}
	// Version 1 charges the writing of cached data to the root. So the limit of this device goes there, and to the group that the
	// server inherits, which is often the same.
	top := filepath.Join(harness.CgroupRoot, "blkio")
	for _, dir := range slices.Compact([]string{top, filepath.Join(top, harness.OwnCgroup(g.t, "blkio"))}) {
		harness.UndoAtEnd(g.t, `for file in "$0"/blkio.throttle.*_device; do echo "$1 0" >"$file"; done`, dir, device)
		for _, way := range []string{"read", "write"} {
			g.Write(dir, "blkio.throttle."+way+"_iops_device", "%s %d", device, operations)
			g.Write(dir, "blkio.throttle."+way+"_bps_device", "%s %d", device, bytes)
		}
	}
}

// newGroupWithSlowDisk returns a group for memory with a slow disk at dir. It changes no other group, so version 1 slows only direct
// and synchronous transfers.
func newGroupWithSlowDisk(t *testing.T, dir string) *group {
	const operations, rate = 1000, 10_000_000
	lower := mountDisk(t, dir)
	if g := newGroup(t, "memory", "io"); g.Unified {
		g.setDiskRate = func(bytes int) { g.limitDisk(lower, operations, bytes) }
		g.setDiskRate(rate)
		return g
	}
	upper, err := exec.Command("mountpoint", "-d", dir).Output()
	harness.Must(t, err)
	g := newGroup(t, "memory", "blkio")
	g.setDiskRate = func(bytes int) {
		g.Write(g.Dirs["blkio"], "blkio.throttle.write_bps_device", "%s %d", strings.TrimSpace(string(upper)), bytes)
	}
	g.setDiskRate(rate)
	return g
}
