package moving

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"peregrine/conformance/harness"
)

// TestRateAndMemory imports more data than the import may hold in memory. It prints the time beside that of a copy,
// both from an empty page cache and up to the sync. SOAK=1 adds smaller messages, and takes the median of five runs.
func TestRateAndMemory(t *testing.T) {
	const total, memoryMax = 300 << 20, 240 << 20
	sizes, runs := []int{64 << 10}, 1
	if os.Getenv("SOAK") != "" {
		sizes, runs = append(sizes, 1<<10, 64), 5
	}
	for _, size := range sizes {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			s := newSite(t, "")
			s.fillWith(total/(size+37), size)
			var copies, imports []time.Duration
			var peak int64
			for range runs {
				copied := filepath.Join(s.dir, "copy")
				copies = append(copies, s.timed(exec.Command("sh", "-c", `cp -r --reflink=never "$0/jetstream" "$1" && sync -f "$1"`, s.dir, copied)))
				harness.Must(t, os.RemoveAll(copied))
				cmd := exec.Command(harness.Binary(t, harness.Peregrine), "store", "import", s.dir)
				imports = append(imports, s.timed(cmd))
				peak = max(peak, cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss<<10)
				harness.Must(t, os.RemoveAll(filepath.Join(s.dir, "jetstream.peregrine")))
			}
			slices.Sort(copies)
			slices.Sort(imports)
			t.Logf("import %v, copy %v, memory %d MiB; all imports %v, all copies %v", imports[runs/2], copies[runs/2], peak>>20, imports, copies)
			if peak > memoryMax && !harness.IsRaceBuild(t, harness.Peregrine) {
				t.Errorf("%d MiB of memory for %d MiB of messages", peak>>20, total>>20)
			}
		})
	}
}

// timed runs a command after it has removed the files of nats-server from the page cache.
func (s *site) timed(cmd *exec.Cmd) time.Duration {
	harness.Must(s.t, filepath.WalkDir(filepath.Join(s.dir, "jetstream"), func(name string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		f, err := os.Open(name)
		if err != nil {
			return err
		}
		defer f.Close()
		if err := f.Sync(); err != nil {
			return err
		}
		return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
	}))
	begun := time.Now()
	if out, err := cmd.CombinedOutput(); err != nil {
		s.t.Fatalf("%v: %v\n%s", cmd, err, out)
	}
	return time.Since(begun).Round(time.Millisecond)
}
