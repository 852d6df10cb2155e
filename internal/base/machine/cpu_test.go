package machine

import (
	"testing"
	"testing/fstest"
)

// TestCPUQuota finds quotas where the kernel tells them.
func TestCPUQuota(t *testing.T) {
	const top = "sys/fs/cgroup/"
	f := func(want float64, groups string, files ...string) {
		t.Helper()
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(groups)}}
		for i := 0; i < len(files); i += 2 {
			root[files[i]] = &fstest.MapFile{Data: []byte(files[i+1])}
		}
		if got := groupQuota(root); got != want {
			t.Errorf("%v, want %v", got, want)
		}
	}
	f(0, "0::/\n")
	f(0, "0::/\n", top+"cpu.max", "max 100000\n", top+"cpu.weight", "50\n")
	f(0.5, "0::/\n", top+"cpu.max", "50000 100000\n")
	f(1.5, "0::/pod/app\n", top+"pod/app/cpu.max", "400000 100000\n", top+"pod/cpu.max", "15000 10000\n")
	f(0, "0::/\n", top+"cpu.max", "50000 0\n")
	f(0, "0::/\n", top+"cpu.max", "50000\n")

	// Version 1.
	f(0, "1:cpu:/\n", top+"cpu/cpu.cfs_quota_us", "-1\n", top+"cpu/cpu.cfs_period_us", "100000\n")
	f(2, "3:cpu,cpuacct:/docker/01\n", top+"cpu/cpu.cfs_quota_us", "200000\n", top+"cpu/cpu.cfs_period_us", "100000\n")
	f(0, "3:cpuset:/\n", top+"cpu/cpu.cfs_quota_us", "200000\n", top+"cpu/cpu.cfs_period_us", "100000\n")
}

func TestUsableCPUs(t *testing.T) {
	f := func(processors int, quota float64, memory int64, want int) {
		t.Helper()
		if got := usableCPUs(processors, quota, memory); got != want {
			t.Errorf("%d processors, a quota of %v and %d MiB: %d, want %d", processors, quota, memory>>20, got, want)
		}
	}
	f(64, 0, NoLimit, 64)
	f(64, 0, 2<<30, 64)
	f(64, 0, 256<<20, 8)
	f(64, 0, 16<<20, 2)
	f(64, 2.5, NoLimit, 3)
	f(64, 0.15, 512<<20, 2)
	f(1, 0.15, 16<<20, 1)
}
