package machine

import (
	"runtime/debug"
	"testing"
	"testing/fstest"
	"time"
)

// TestContainerMemory finds limits where the kernel tells them.
func TestContainerMemory(t *testing.T) {
	const top, none = "sys/fs/cgroup/", "9223372036854771712\n"
	f := func(want int64, groups string, files ...string) {
		t.Helper()
		root := fstest.MapFS{}
		if groups != "" {
			files = append(files, "proc/self/cgroup", groups)
		}
		for i := 0; i < len(files); i += 2 {
			root[files[i]] = &fstest.MapFile{Data: []byte(files[i+1])}
		}
		if got := openContainer(root).limit(); got != want {
			t.Errorf("%d, want %d", got, want)
		}
	}
	f(NoLimit, "")
	f(NoLimit, "0::/\n", top+"memory.max", "max\n")
	f(512<<20, "0::/\n", top+"memory.max", "536870912\n")
	f(900, "0::/\n", top+"memory.max", "1000\n", top+"memory.high", "900\n")
	f(700, "0::/system.slice/nats.service\n", top+"system.slice/nats.service/memory.max", "max\n", top+"system.slice/memory.max", "700\n")
	f(NoLimit, "0::/elsewhere\n", top+"app/memory.max", "500\n")
	f(500, "nonsense\n0::/app\n", top+"app/memory.max", "500\n", top+"app/memory.high", "-3\n")

	// Version 1.
	f(800, "5:cpu,cpuacct:/a\n4:memory:/a/b\n1:name=systemd:/a\n", top+"memory/a/b/memory.limit_in_bytes", "800\n",
		top+"memory/memory.limit_in_bytes", none)
	f(900, "4:memory:/docker/0123\n0::/\n", top+"memory/memory.limit_in_bytes", "900\n")
	f(NoLimit, "4:cpu:/old\n", top+"memory/old/memory.limit_in_bytes", "300\n")
	f(600, "4:memory:/\n", top+"memory/memory.limit_in_bytes", none, top+"memory/memory.stat", "cache 0\nhierarchical_memory_limit 600\n")

	// Mounts in other places, of several controllers, and of a part of the tree.
	const mounts = "proc/self/mountinfo"
	f(400, "0::/a\n", mounts, "46 36 0:42 / /groups rw shared:9 - cgroup2 cgroup2 rw\n", "groups/a/memory.max", "400\n")
	f(300, "4:cpu,memory:/a\n", mounts, "40 36 0:36 / /groups rw - cgroup cgroup rw,cpu,memory\n", "groups/a/memory.limit_in_bytes", "300\n")
	f(200, "4:memory:/docker/01/unit\n", mounts, "40 36 0:36 /docker/01 /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n",
		top+"memory/unit/memory.limit_in_bytes", "200\n")
	f(NoLimit, "0::/ab\n", mounts, "cut - short\n46 36 0:42 /a /other rw - cgroup2 cgroup2 rw\n", "other/memory.max", "100\n")
}

// TestUsableMemory: the least limit counts.
func TestUsableMemory(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(NoLimit))
	all := UsableMemory(0)
	if all < 1<<20 || all > installedMemory() {
		t.Fatalf("%d bytes are usable, of %d", all, installedMemory())
	}
	f := func(runtime, configured, want int64) {
		t.Helper()
		debug.SetMemoryLimit(runtime)
		if got := UsableMemory(configured); got != want {
			t.Errorf("%d, want %d", got, want)
		}
	}
	f(100*all, 0, all)
	f(NoLimit, 100*all, all)
	f(all/2, -1, all/2)
	f(all/2, all/4, all/4)
	f(all/4, all/2, all/4)
}

func TestALimitIsReadAgainOnlyAfterAWhile(t *testing.T) {
	file := &fstest.MapFile{Data: []byte("1000\n")}
	c := openContainer(fstest.MapFS{"proc/self/cgroup": {Data: []byte("0::/\n")}, "sys/fs/cgroup/memory.max": file})
	var recent recentLimit
	start := time.Unix(1, 0)
	first := recent.get(c, start)
	file.Data = []byte("2000\n")
	soon := recent.get(c, start.Add(limitReuse-1))
	if later := recent.get(c, start.Add(limitReuse)); first != 1000 || soon != 1000 || later != 2000 {
		t.Errorf("limits %d, %d and %d", first, soon, later)
	}
}
