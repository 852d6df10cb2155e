package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

const groupsRoot = "/sys/fs/cgroup"

// errNoContainer skips a workload.
var errNoContainer = errors.New("it needs root and a writable " + groupsRoot)

// container makes a cgroup with a memory limit and without swap, until the run ends. It returns the beginning of a command line whose
// program runs in the group.
func (r *run) container(name string) []string {
	parent, limit, swap := parentGroup()
	dir := filepath.Join(parent, filepath.Base(r.root)+"-"+name)
	if err := os.Mkdir(dir, 0o755); err != nil {
		check(fmt.Errorf("%w: %w", errNoContainer, err))
	}
	r.cleanups = append(r.cleanups, func() { os.Remove(dir) })
	if _, err := os.Stat(filepath.Join(dir, limit)); err != nil {
		check(fmt.Errorf("%w: %w", errNoContainer, err))
	}
	check(os.WriteFile(filepath.Join(dir, limit), []byte(strconv.Itoa(r.containerMiB<<20)), 0))
	_ = os.WriteFile(filepath.Join(dir, swap), []byte("0"), 0) // a kernel without swap lacks the file
	return []string{"sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, dir}
}

// parentGroup returns the nearest cgroup of this process whose children can have a memory limit, and the names of their files.
func parentGroup() (dir, limit, swap string) {
	dir = groupsRoot
	for line := range strings.Lines(readText("/proc/self/cgroup")) {
		switch parts := strings.SplitN(strings.TrimSpace(line), ":", 3); {
		case len(parts) < 3:
		case slices.Contains(strings.Split(parts[1], ","), "memory"): // version 1
			top := filepath.Join(groupsRoot, "memory")
			dir = filepath.Join(top, parts[2])
			if _, err := os.Stat(dir); err != nil { // a container sees its own group at the top
				dir = top
			}
			return dir, "memory.limit_in_bytes", "memory.swappiness"
		case parts[1] == "":
			dir = filepath.Join(groupsRoot, parts[2])
		}
	}
	for len(dir) > len(groupsRoot) && !strings.Contains(readText(filepath.Join(dir, "cgroup.subtree_control")), "memory") {
		dir = filepath.Dir(dir)
	}
	return dir, "memory.max", "memory.swap.max"
}

// readText returns the content of a file, or nothing.
func readText(path string) string {
	text, _ := os.ReadFile(path)
	return string(text)
}
