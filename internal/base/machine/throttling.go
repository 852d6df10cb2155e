package machine

import (
	"io/fs"
	"os"
	"path"
	"strconv"
	"strings"
	"time"
)

// Throttling measures the time for which CPU quotas have stopped this process's cgroups. One goroutine uses it.
type Throttling struct {
	root     fs.FS                    // nil: the real file system
	files    map[string]time.Duration // the last reading of cpu.stat, for each cgroup with a quota
	searched time.Time
	total    time.Duration
}

// quotaSearch is the time between two searches for quotas. A container can get one while it runs.
const quotaSearch = time.Minute

// Total returns the time since the first call. The kernel adds up the times of all CPUs. Without a quota, Total reads no file.
func (t *Throttling) Total() time.Duration {
	if t.root == nil {
		t.root = os.DirFS("/")
	}
	for file, before := range t.files {
		if now, ok := readThrottled(t.root, file); ok {
			t.total += max(now-before, 0)
			t.files[file] = now
		}
	}
	if t.searched.IsZero() || time.Since(t.searched) >= quotaSearch {
		t.search()
	}
	return t.total
}

func (t *Throttling) search() {
	t.searched = time.Now()
	t.files = map[string]time.Duration{}
	for _, dir := range groupDirs(t.root, "cpu") {
		if quotaOf(t.root, dir) == 0 {
			continue
		}
		file := path.Join(dir, "cpu.stat")
		if now, ok := readThrottled(t.root, file); ok {
			t.files[file] = now
		}
	}
}

// readThrottled reads a file cpu.stat. Version 2 counts microseconds, version 1 nanoseconds.
func readThrottled(root fs.FS, file string) (_ time.Duration, ok bool) {
	text, _ := fs.ReadFile(root, file)
	for line := range strings.Lines(string(text)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		n, err := strconv.ParseInt(value, 10, 64)
		switch {
		case err != nil:
		case key == "throttled_usec":
			return time.Duration(n) * time.Microsecond, true
		case key == "throttled_time":
			return time.Duration(n), true
		}
	}
	return 0, false
}
