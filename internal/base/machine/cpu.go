package machine

import (
	"io/fs"
	"math"
	"os"
	"path"
	"runtime"
	"strconv"
	"strings"
)

// CPUQuota returns the lowest CPU quota of this process's control groups as a number of CPUs,
// such as 0.5, or 0 if there is none. The kernel stops a group for the rest of a period when the
// group has used its quota. Weights (shares) and sets of CPUs are no quotas. The quota is read when the program starts.
func CPUQuota() float64 { return startQuota }

var startQuota = groupQuota(os.DirFS("/"))

// UsableCPUs is the number of CPUs when the program starts, as far as its container has the time and the memory for a loop and a
// shard on each. It is computed once, because the server raises GOMAXPROCS later.
var UsableCPUs = usableCPUs(runtime.GOMAXPROCS(0), CPUQuota(), ContainerMemory())

// memoryPerCPU is the memory of a container, in bytes, that leaves room for messages beside the buffers of one loop and one shard.
const memoryPerCPU = 32 << 20

// usableCPUs lowers processors to no less than two, as Go does for a quota.
func usableCPUs(processors int, quota float64, memory int64) int {
	most := min(memory/memoryPerCPU, int64(processors))
	if quota > 0 {
		most = min(most, int64(math.Ceil(quota)))
	}
	return min(processors, max(int(most), 2))
}

// groupQuota is CPUQuota for the file system at root.
func groupQuota(root fs.FS) (lowest float64) {
	for _, dir := range groupDirs(root, "cpu") {
		if cpus := quotaOf(root, dir); cpus > 0 && (lowest == 0 || cpus < lowest) {
			lowest = cpus
		}
	}
	return lowest
}

// quotaOf returns the quota of one cgroup, or 0. Version 2 has one file, version 1 has two.
func quotaOf(root fs.FS, dir string) float64 {
	read := func(name string) string {
		text, _ := fs.ReadFile(root, path.Join(dir, name))
		return string(text)
	}
	return max(parseQuota(read("cpu.max")), parseQuota(read("cpu.cfs_quota_us")+" "+read("cpu.cfs_period_us")))
}

// parseQuota parses a quota and its period. Version 2 writes no quota as "max", version 1 as -1.
func parseQuota(text string) float64 {
	words := strings.Fields(text)
	if len(words) != 2 {
		return 0
	}
	quota, quotaErr := strconv.ParseUint(words[0], 10, 64)
	period, periodErr := strconv.ParseUint(words[1], 10, 64)
	if quotaErr != nil || periodErr != nil || period == 0 {
		return 0
	}
	return float64(quota) / float64(period)
}
