package machine

import (
	"io/fs"
	"path"
	"slices"
	"strings"
)

// groupDirs returns the folders of this process's control groups for a controller, such as
// "memory", and the folders of their parents. Some of them may not exist. root is the root
// of the file system.
func groupDirs(root fs.FS, controller string) (dirs []string) {
	groups, err := fs.ReadFile(root, "proc/self/cgroup")
	if err != nil {
		return nil // not Linux
	}
	mounts, _ := fs.ReadFile(root, "proc/self/mountinfo")
	for line := range strings.Lines(string(groups)) {
		// A line is "number:controllers:/path", without controllers for version 2.
		parts := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(parts) != 3 {
			continue
		}
		controllers, group := parts[1], path.Clean("/"+parts[2])
		kind, usual := "", "sys/fs/cgroup"
		if controllers != "" {
			if !listed(controllers, controller) {
				continue
			}
			kind, usual = controller, path.Join(usual, controller)
		}
		// In a container, group may be a path of the host. Then only the top folder exists.
		dirs = appendParents(dirs, usual, group)
		for line := range strings.Lines(string(mounts)) {
			if top, below, ok := mounted(line, kind, group); ok {
				dirs = appendParents(dirs, top, below)
			}
		}
	}
	return dirs
}

// mounted reports whether a line of mountinfo is a mount that contains a group. top is the
// folder of the mount, and below is the group's path in it. controller is "" for version 2.
func mounted(line, controller, group string) (top, below string, ok bool) {
	// A line is "id parent device root point options … - type source options".
	before, after, _ := strings.Cut(line, " - ")
	if !strings.HasPrefix(after, "cgroup") {
		return "", "", false
	}
	mountFields, system := strings.Fields(before), strings.Fields(after)
	if len(mountFields) < 5 || len(system) < 3 {
		return "", "", false
	}
	if controller == "" {
		ok = system[0] == "cgroup2"
	} else {
		ok = system[0] == "cgroup" && listed(system[2], controller)
	}
	below, inside := strings.CutPrefix(group+"/", strings.TrimSuffix(mountFields[3], "/")+"/")
	return strings.TrimPrefix(mountFields[4], "/"), path.Clean("/" + below), ok && inside
}

// appendParents appends the folders from top/group up to top, unless dirs has them.
func appendParents(dirs []string, top, group string) []string {
	for ; ; group = path.Dir(group) {
		if dir := path.Join(top, group); !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
		if group == "/" {
			return dirs
		}
	}
}

// listed reports whether a list with commas has an element.
func listed(list, element string) bool { return slices.Contains(strings.Split(list, ","), element) }
