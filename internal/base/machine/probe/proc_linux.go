package probe

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// tick is the unit of CPU time in /proc (USER_HZ), fixed by the kernel's ABI.
const tick = 10 * time.Millisecond

// ReadCPU returns the CPU time that pid has used so far. The kernel scales the
// two parts so that their sum is exact; each is rounded down to a tick.
func ReadCPU(pid int) (CPU, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return CPU{}, err
	}
	fields := bytes.Fields(b[bytes.LastIndexByte(b, ')')+1:])
	if len(fields) < 13 {
		return CPU{}, fmt.Errorf("/proc/%d/stat: too short", pid)
	}
	user, err1 := strconv.ParseInt(string(fields[11]), 10, 64)
	sys, err2 := strconv.ParseInt(string(fields[12]), 10, 64)
	if err1 != nil || err2 != nil {
		return CPU{}, fmt.Errorf("/proc/%d/stat: not numbers", pid)
	}
	return CPU{User: time.Duration(user) * tick, Sys: time.Duration(sys) * tick}, nil
}

// ExactCPU returns the CPU time that pid has used so far, without rounding.
func ExactCPU(pid int) (time.Duration, error) {
	var t unix.Timespec
	const sched = 2 // CPUCLOCK_SCHED: the time for which its threads ran
	if err := unix.ClockGettime(int32(^pid<<3|sched), &t); err != nil {
		return 0, fmt.Errorf("CPU time of process %d: %w", pid, err)
	}
	return time.Duration(t.Nano()), nil
}

// ReadMemory returns pid's resident bytes, now and at their peak.
func ReadMemory(pid int) (now, peak int64, err error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, 0, err
	}
	for line := range strings.Lines(string(b)) {
		key, value, _ := strings.Cut(line, ":")
		switch key {
		case "VmRSS":
			now = kilobytes(value)
		case "VmHWM":
			peak = kilobytes(value)
		}
	}
	if now == 0 {
		return 0, 0, fmt.Errorf("/proc/%d/status: the process has ended", pid)
	}
	return now, peak, nil
}

// ReadPrivateMemory returns the resident bytes of pid that belong to no file.
func ReadPrivateMemory(pid int) int64 {
	return kilobytes(Field(fmt.Sprintf("/proc/%d/status", pid), "RssAnon"))
}

// ResetPeak makes the present resident memory of pid its peak.
func ResetPeak(pid int) error {
	return os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", pid), []byte("5"), 0)
}

// ReadWritten returns the bytes that pid has sent to block devices so far. A write into the
// page cache counts when it makes a page dirty.
func ReadWritten(pid int) (int64, error) {
	path := fmt.Sprintf("/proc/%d/io", pid)
	n, err := strconv.ParseInt(Field(path, "write_bytes"), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%s does not tell the bytes written", path)
	}
	return n, nil
}

// ReadSwitches returns how often the present threads of pid have got a processor.
func ReadSwitches(pid int) (switches int64) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
	for _, name := range threads {
		var ran, waited, slices int64
		text, _ := os.ReadFile(name) // the thread may have ended
		_, _ = fmt.Sscan(string(text), &ran, &waited, &slices)
		switches += slices
	}
	return switches
}

// DeletedSpace returns the disk space of files below dir that are deleted, but that pid keeps open.
func DeletedSpace(pid int, dir string) (space int64) {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return 0
	}
	dir, _ = filepath.Abs(dir)
	seen := map[uint64]bool{}
	links, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	for _, link := range links {
		var st unix.Stat_t
		if path, _ := os.Readlink(link); strings.HasPrefix(path, dir+"/") && unix.Stat(link, &st) == nil && st.Nlink == 0 && !seen[st.Ino] {
			seen[st.Ino] = true
			space += st.Blocks * statBlock
		}
	}
	return space
}

func kilobytes(s string) int64 {
	n, _ := strconv.ParseInt(strings.TrimSuffix(strings.TrimSpace(s), " kB"), 10, 64)
	return n << 10
}

// ReadMachine returns the CPU times of the whole machine.
func ReadMachine() (Times, error) {
	b, err := os.ReadFile("/proc/stat")
	if err != nil {
		return Times{}, err
	}
	return parseMachine(string(b))
}

// parseMachine reads the text of /proc/stat.
func parseMachine(stat string) (m Times, err error) {
	line, _, _ := strings.Cut(stat, "\n")
	const idle, iowait, steal = 4, 5, 8
	fields := strings.Fields(line) // cpu user nice system idle iowait irq softirq steal …
	if len(fields) <= steal {
		return Times{}, fmt.Errorf("/proc/stat: %q", line)
	}
	for i := 1; i <= steal; i++ {
		n, err := strconv.ParseInt(fields[i], 10, 64)
		if err != nil {
			return Times{}, fmt.Errorf("/proc/stat: %q", line)
		}
		t := time.Duration(n) * tick
		m.All += t
		if i != idle && i != iowait {
			m.Busy += t
		}
		if i == steal {
			m.Stolen = t
		}
	}
	return m, nil
}
