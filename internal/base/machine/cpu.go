package machine

import (
	"io/fs"
	"os"
	"path"
	"strconv"
	"strings"
)

// CPUQuota returns the lowest CPU quota of this process's control groups as a number of CPUs,
// such as 0.5, or 0 if there is none. The kernel stops a group for the rest of a period when the
// group has used its quota. Weights (shares) and sets of CPUs are no quotas.
func CPUQuota() float64 { return groupQuota(os.DirFS("/")) }

// groupQuota is CPUQuota for the file system at root.
func groupQuota(root fs.FS) (lowest float64) {
	for _, dir := range groupDirs(root, "cpu") {
		read := func(name string) string {
			text, _ := fs.ReadFile(root, path.Join(dir, name))
			return string(text)
		}
		// Version 2 has one file, version 1 has two.
		for _, text := range []string{read("cpu.max"), read("cpu.cfs_quota_us") + " " + read("cpu.cfs_period_us")} {
			if cpus := parseQuota(text); cpus > 0 && (lowest == 0 || cpus < lowest) {
				lowest = cpus
			}
		}
	}
	return lowest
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
