package machine

import (
	"bytes"
	"io/fs"
	"math"
	"path"
	"strconv"
	"strings"
	"sync"
	"time"
)

// NoLimit is the size of a limit that is not set, as for the Go runtime.
const NoLimit = math.MaxInt64

// UsableMemory returns the bytes that this process may use, or 0 if that is unknown. The
// result is the least of the machine's memory, ContainerMemory, AddressSpace, ProcessLimit
// (GOMEMLIMIT) and configured. A configured limit of 0 or less is none.
func UsableMemory(configured int64) int64 {
	return least(PhysicalMemory(), ProcessLimit(), configured)
}

// PhysicalMemory is UsableMemory without the limits that only guide the garbage collector.
func PhysicalMemory() int64 { return least(installedMemory(), ContainerMemory(), AddressSpace()) }

// AddressSpace returns the memory in bytes for which the process has addresses, or NoLimit. A program of 32 bits has 2 to
// 4 GiB of addresses, and needs some for its code, its threads and mapped files.
func AddressSpace() int64 {
	if strconv.IntSize == 32 {
		return 1536 << 20
	}
	return NoLimit
}

// least returns the lowest of the limits that are set, or 0.
func least(limits ...int64) (n int64) {
	for _, limit := range limits {
		if limit > 0 && limit != NoLimit && (n == 0 || limit < n) {
			n = limit
		}
	}
	return n
}

// ContainerMemory returns the lowest memory limit of this process's control groups in
// bytes, or NoLimit. The result is at most limitReuse old.
func ContainerMemory() int64 { return ownLimit.get(ownContainer(), time.Now()) }

// limitReuse is the time for which a reading of the limit is used again. A start or a reload asks some twenty times, and each
// reading opens several files for each cgroup.
const limitReuse = 100 * time.Millisecond

var ownLimit recentLimit

// recentLimit is the last reading of a container's limit.
type recentLimit struct {
	mu    sync.Mutex // guards the fields below
	at    time.Time
	bytes int64
}

func (r *recentLimit) get(c container, now time.Time) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.at.IsZero() || now.Sub(r.at) >= limitReuse {
		r.bytes = c.limit()
		r.at = now
	}
	return r.bytes
}

// memoryFiles have the limits of a control group: two of version 2, one of version 1.
var memoryFiles = []string{"memory.max", "memory.high", "memory.limit_in_bytes"}

// limit is ContainerMemory for the cgroups of c.
func (c container) limit() int64 {
	limit := int64(NoLimit)
	for _, dir := range c.dirs {
		limit = min(limit, limitOf(c.root, dir))
	}
	return limit
}

// limitOf returns the limit of one control group. Without swap, a process above memory.high stands still, so that is a limit too.
func limitOf(root fs.FS, dir string) int64 {
	limit := int64(NoLimit)
	for _, name := range memoryFiles {
		text, err := fs.ReadFile(root, path.Join(dir, name))
		limit = min(limit, parseLimit(string(text)))
		if err == nil && name == "memory.limit_in_bytes" {
			// Version 1 also tells the limit of parents that a container cannot see.
			limit = min(limit, statLimit(root, dir))
		}
	}
	return limit
}

// statLimit returns the limit in the file memory.stat, or NoLimit.
func statLimit(root fs.FS, dir string) int64 {
	text, _ := fs.ReadFile(root, path.Join(dir, "memory.stat"))
	for line := range bytes.Lines(text) {
		if value, ok := bytes.CutPrefix(line, []byte("hierarchical_memory_limit ")); ok {
			return parseLimit(string(value))
		}
	}
	return NoLimit
}

// parseLimit parses a number of bytes. Version 2 writes no limit as "max", and version 1 as a
// number near the largest one.
func parseLimit(text string) int64 {
	if n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64); err == nil && n > 0 && n < NoLimit/2 {
		return n
	}
	return NoLimit
}
