package bench

import (
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"strings"

	"peregrine/internal/base/machine/probe"
)

// Environment describes the machine and the generator.
type Environment struct {
	CPU       string `json:"cpu"`
	Cores     int    `json:"cores"`
	MemoryMB  int64  `json:"memory_mib"`
	OS        string `json:"os"`
	Kernel    string `json:"kernel"`
	Governor  string `json:"governor"`
	Go        string `json:"go"`
	Generator string `json:"generator_commit,omitempty"`
}

// readEnvironment describes this machine. Facts that it cannot find are
// "unknown".
func readEnvironment() Environment {
	e := Environment{
		CPU: "unknown", Cores: runtime.NumCPU(), OS: runtime.GOOS + "/" + runtime.GOARCH, Kernel: "unknown",
		Governor: "unknown", Go: runtime.Version(), Generator: buildCommit(),
	}
	if v := probe.Field("/proc/cpuinfo", "model name"); v != "" {
		e.CPU = v
	}
	if v := probe.Field("/proc/meminfo", "MemTotal"); v != "" {
		var kb int64
		fmt.Sscan(v, &kb)
		e.MemoryMB = kb >> 10
	}
	if b, err := os.ReadFile("/proc/sys/kernel/osrelease"); err == nil {
		e.Kernel = strings.TrimSpace(string(b))
	}
	if b, err := os.ReadFile("/sys/devices/system/cpu/cpu0/cpufreq/scaling_governor"); err == nil {
		e.Governor = strings.TrimSpace(string(b))
	}
	return e
}

// buildCommit returns the revision from which this program was built, with a
// mark if the tree had changes. It returns "" if the build did not record the
// revision.
func buildCommit() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return ""
	}
	revision, dirty := "", ""
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			revision = s.Value[:min(12, len(s.Value))]
		case s.Key == "vcs.modified" && s.Value == "true":
			dirty = "+changes"
		}
	}
	if revision == "" {
		return ""
	}
	return revision + dirty
}
