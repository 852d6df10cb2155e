package machine

import (
	"io/fs"
	"os"
	"path"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
)

// hiddenLimit is set if the operator has configured the limit of a parent that the container cannot see.
var hiddenLimit atomic.Bool

// AssumeHiddenLimit reports a configured memory limit. In a cgroup namespace of version 2, it may stand for the limit of a parent.
func AssumeHiddenLimit(configured bool) {
	hiddenLimit.Store(configured && hasHiddenParents(os.DirFS("/")))
}

// hasHiddenParents relies on the real root having no limit files.
func hasHiddenParents(root fs.FS) bool {
	_, err := fs.Stat(root, "sys/fs/cgroup/memory.max")
	return err == nil
}

// HardLimit reports whether the kernel ends this process at a limit of its own.
func HardLimit() bool { return hiddenLimit.Load() || ContainerMemory() != NoLimit }

// A container reads the present memory figures of this process's cgroups.
type container struct {
	root fs.FS
	dirs []string
}

// ownContainer finds the cgroups once, because the start asks for the limit many times.
var ownContainer = sync.OnceValue(func() container { return openContainer(os.DirFS("/")) })

func openContainer(root fs.FS) container { return container{root, groupDirs(root, "memory")} }

// read returns the memory that the limits leave to this process, which has so many private bytes, or NoLimit. Other processes and
// files in memory take their part in sixteenths of a limit, and at most three quarters. Only version 2 reports the memory of socket
// buffers, and of other structures that the kernel cannot reclaim.
func (c container) read(private int64) (available, sockets, kernel int64) {
	available = NoLimit
	for _, dir := range c.dirs {
		limit := limitOf(c.root, dir)
		if limit == NoLimit && dir != c.dirs[0] {
			continue
		}
		stat := readStat(c.root, dir)
		if limit != NoLimit {
			others := stat["anon"] + stat["total_rss"] + max(stat["shmem"], stat["total_shmem"]) - private
			step := max(limit/16, 1)
			limit -= min(max(others/step, 0), 12) * step
		}
		if limit <= available {
			available = limit
			sockets = stat["sock"]
			kernel = stat["slab_unreclaimable"] + stat["kernel_stack"] + stat["pagetables"]
		}
	}
	return available, sockets, kernel
}

func readStat(root fs.FS, dir string) map[string]int64 {
	text, _ := fs.ReadFile(root, path.Join(dir, "memory.stat"))
	stat := map[string]int64{}
	for line := range strings.Lines(string(text)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		stat[name], _ = strconv.ParseInt(value, 10, 64)
	}
	return stat
}
