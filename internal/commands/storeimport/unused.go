package storeimport

import (
	"cmp"
	"debug/buildinfo"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"peregrine/internal/config"
	"peregrine/internal/formats/storedir"
)

// checkUnused returns ErrInUse if a process uses the folder of nats-server. nats-server takes no lock, and
// an idle one has no file open. So this looks in /proc for files that are open for writing, and for servers
// whose options name the folder. It cannot see other containers, and nothing on a system without /proc;
// there, only a change during the import shows the server.
func checkUnused(native string) error {
	folder, err := os.Stat(native)
	if err != nil {
		return err
	}
	resolved, err := filepath.EvalSymlinks(native)
	if err != nil {
		return err
	}
	processes, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	for _, process := range processes {
		pid := filepath.Base(process)
		if pid != strconv.Itoa(os.Getpid()) && (serves(process, folder) || writesTo(process, resolved)) {
			return fmt.Errorf("%w by process %s: stop nats-server first", ErrInUse, pid)
		}
	}
	return nil
}

// writesTo reports whether a process has a file of nats-server open for writing.
func writesTo(process, dir string) bool {
	descriptors, _ := os.ReadDir(filepath.Join(process, "fd")) // the process may have ended, or belong to another user
	for _, d := range descriptors {
		link := filepath.Join(process, "fd", d.Name())
		target, _ := os.Readlink(link)
		rest, inside := strings.CutPrefix(target, dir+"/")
		if top, _, _ := strings.Cut(rest, "/"); !inside || storedir.Ours(top) {
			continue
		}
		if info, err := os.Lstat(link); err == nil && info.Mode()&0o200 != 0 { // the link has the mode of the descriptor
			return true
		}
	}
	return false
}

// serves reports whether a process is a nats-server with JetStream in a folder.
func serves(process string, folder os.FileInfo) bool {
	line, _ := os.ReadFile(filepath.Join(process, "cmdline"))
	args := strings.Split(string(line), "\x00")
	dir := option(args, "sd", "store_dir")
	file := option(args, "c", "config")
	on := option(args, "js", "jetstream") != ""
	if (dir == "" && file == "" && !on) || !isNATS(process, args[0]) {
		return false
	}
	// seen returns the name under which this process finds a file of the server. filepath.Join would apply
	// ".." to the link instead of its target.
	seen := func(name string) string {
		if filepath.IsAbs(name) {
			if _, err := os.Stat(process + "/root/"); err != nil {
				return name // another user's process, which most likely has the same root
			}
			return process + "/root" + name
		}
		return process + "/cwd/" + name
	}
	if file != "" {
		if o, _, err := config.Load(seen(file), config.Env{}); err == nil {
			dir = cmp.Or(dir, o.StoreDir)
			on = on || (o.JetStream != nil && o.JetStream.Enabled)
		} else {
			on = dir != "" // the file may need the server's environment
		}
	}
	if !on {
		return false
	}
	info, err := os.Stat(seen(cmp.Or(dir, filepath.Join(os.TempDir(), "nats"))) + "/" + storedir.Native)
	return err == nil && os.SameFile(info, folder)
}

// isNATS reports whether a process runs nats-server, under that name or another one.
func isNATS(process, program string) bool {
	if strings.HasPrefix(filepath.Base(program), "nats-server") {
		return true
	}
	info, err := buildinfo.ReadFile(filepath.Join(process, "exe"))
	return err == nil && strings.HasPrefix(info.Path, "github.com/nats-io/nats-server/")
}

// option returns the last value of an option with one of two names, or "". An option without a value has
// the next argument, which is " " after the last one.
func option(args []string, short, long string) (value string) {
	for i, arg := range args {
		name, given, ok := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(arg, "-"), "-"), "=")
		switch {
		case !strings.HasPrefix(arg, "-") || (name != short && name != long):
		case ok:
			value = given
		case i+1 < len(args):
			value = cmp.Or(args[i+1], " ")
		}
	}
	return value
}
