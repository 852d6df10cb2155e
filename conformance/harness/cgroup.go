package harness

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

// CgroupRoot is the folder at which Linux shows its cgroups.
const CgroupRoot = "/sys/fs/cgroup"

// Cgroup is a cgroup of one test. Version 1 has a folder for each controller, and version 2 one for all.
type Cgroup struct {
	Unified bool              // version 2
	Dirs    map[string]string // by controller

	t *testing.T
}

var cgroupsMade atomic.Int64

// NewCgroup makes a cgroup without limits, which ends with the test. It needs root on Linux. Version 1 has no controller "io", so it
// gets no folder for that.
func NewCgroup(t *testing.T, controllers ...string) (*Cgroup, error) {
	t.Helper()
	if _, err := os.Stat(CgroupRoot); err != nil {
		return nil, err
	}
	_, err := os.Stat(filepath.Join(CgroupRoot, "cgroup.controllers"))
	g := &Cgroup{t: t, Unified: err == nil, Dirs: map[string]string{}}
	name := fmt.Sprintf("peregrine-test-%d-%d", os.Getpid(), cgroupsMade.Add(1))
	for _, controller := range controllers {
		var parent string
		switch {
		case g.Unified:
			parent, err = delegating(filepath.Join(CgroupRoot, OwnCgroup(t, "")), controllers)
		case controller == "io":
			continue
		default:
			parent, err = filepath.Join(CgroupRoot, controller, OwnCgroup(t, controller)), nil
			if _, missing := os.Stat(parent); missing != nil { // a container sees its own group at the top
				parent = filepath.Join(CgroupRoot, controller)
			}
		}
		dir := filepath.Join(parent, name)
		if err == nil {
			err = os.Mkdir(dir, 0o755)
		}
		if err == nil {
			UndoAtEnd(t, `for i in $(seq 600); do rmdir "$0" 2>/dev/null && exit; sleep 0.1; done; rmdir "$0"`, dir)
		} else if !errors.Is(err, fs.ErrExist) {
			return nil, fmt.Errorf("controller %s: %w", controller, err)
		}
		g.Dirs[controller] = dir
	}
	return g, nil
}

// OwnCgroup returns the path of this process's group for a controller of version 1, or with "" for version 2.
func OwnCgroup(t *testing.T, controller string) string {
	text, err := os.ReadFile("/proc/self/cgroup")
	Must(t, err)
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
		if len(dir) <= len(CgroupRoot) {
			return "", fmt.Errorf("the controllers are off; turn them on with: echo +%s >%s", strings.Join(controllers, " +"), name)
		}
		dir = filepath.Dir(dir)
	}
}

// UndoAtEnd runs a shell script at the end of the test. The shell already waits now, so it also runs if the test is killed.
func UndoAtEnd(t *testing.T, script string, args ...string) {
	cmd := exec.Command("sh", append([]string{"-c", "trap '' HUP INT TERM; read -r line; " + script}, args...)...)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	Must(t, err)
	Must(t, cmd.Start())
	t.Cleanup(func() { Must(t, errors.Join(in.Close(), cmd.Wait())) })
}

// Enter returns the beginning of a command line whose program runs in the group.
func (g *Cgroup) Enter() (command []string) {
	for _, dir := range g.Dirs {
		command = append(command, "sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, dir)
	}
	return command
}

// Write writes a file in a folder of the cgroup.
func (g *Cgroup) Write(dir, file, format string, args ...any) {
	g.t.Helper()
	Must(g.t, os.WriteFile(filepath.Join(dir, file), fmt.Appendf(nil, format, args...), 0))
}

// LimitCPU sets the quota. A new group has a period of 100 ms.
func (g *Cgroup) LimitCPU(cores float64) {
	file := "cpu.cfs_quota_us"
	if g.Unified {
		file = "cpu.max"
	}
	g.Write(g.Dirs["cpu"], file, "%.0f", cores*100_000)
}
