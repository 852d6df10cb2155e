package machine

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// PrepareProgramPages opens the descriptor that ReturnProgramPages keeps. A server calls it before it listens, so that the number
// of its descriptors is settled when it reports that it is ready.
func PrepareProgramPages() { _, _ = userfaultFD() }

// ReturnProgramPages takes the pages of the program's file out of the resident memory. Half of them serve only the start. The
// others stay in the page cache, and come back with one minor fault at their next use.
func ReturnProgramPages() {
	program, err := os.Executable()
	smaps, unread := os.ReadFile("/proc/self/smaps")
	if err != nil || unread != nil {
		return
	}
	for _, m := range unchangedMappings(string(smaps), program) {
		// After an error, pages come back together with their neighbours.
		_ = stopFaultAround(m)
		_, _, _ = unix.Syscall(unix.SYS_MADVISE, m.from, m.to-m.from, unix.MADV_DONTNEED) // after an error the pages stay
	}
}

// mapping is a range of addresses.
type mapping struct{ from, to uintptr }

// unchangedMappings returns the read-only mappings of a file that have no page of their own. MADV_DONTNEED would undo the
// changes in such a page, which are relocations or breakpoints. smaps has the form of proc_pid_smaps(5).
func unchangedMappings(smaps, file string) (list []mapping) {
	var present mapping // empty: the lines are about another mapping
	for line := range strings.Lines(smaps) {
		fields := strings.Fields(line)
		switch {
		case len(fields) < 2:
		case !strings.HasSuffix(fields[0], ":"):
			var m mapping
			_, err := fmt.Sscanf(fields[0], "%x-%x", &m.from, &m.to)
			if present = m; err != nil || strings.Contains(fields[1], "w") || !strings.HasSuffix(line, " "+file+"\n") {
				present = mapping{}
			}
		case fields[0] == "Anonymous:" && fields[1] != "0":
			present = mapping{}
		case fields[0] == "Swap:" && fields[1] == "0" && present != mapping{}:
			list = append(list, present)
		}
	}
	return list
}
