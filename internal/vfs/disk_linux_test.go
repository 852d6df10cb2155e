package vfs

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestRefusedTransfer: a file system that grants direct I/O at open and refuses
// the first transfer is used through the page cache, which is logged once.
func TestRefusedTransfer(t *testing.T) {
	var logged []string
	d, err := OpenDisk(t.TempDir(), DiskOptions{Logf: func(format string, args ...any) { logged = append(logged, format) }})
	must(t, err)
	f, err := d.Open("a", Create|Direct)
	must(t, err)
	defer f.Close()
	if !f.Direct() {
		t.Skip("no direct I/O here")
	}
	file := f.(*diskFile)
	if file.refused(nil) || file.refused(unix.EIO) {
		t.Fatal("another error taken for a refusal")
	}
	if !file.refused(unix.EINVAL) || file.refused(unix.EINVAL) {
		t.Fatal("a refusal is handled once")
	}
	if f.Direct() || len(logged) != 1 || !strings.Contains(logged[0], "Direct I/O") {
		t.Fatalf("direct %v, logged %q", f.Direct(), logged)
	}
	flags, err := unix.FcntlInt(uintptr(file.fd), unix.F_GETFL, 0)
	must(t, err)
	if flags&unix.O_DIRECT != 0 {
		t.Fatal("still direct")
	}
	must(t, f.WriteSync(Buffer(BlockSize), 0))
	_, err = f.WriteAt(make([]byte, 10), 0)
	wantIs(t, err, ErrUnaligned)
}

// TestPagesGoBack: what nobody has any more is not mapped any more.
func TestPagesGoBack(t *testing.T) {
	mapped := func() (pages int) {
		b, err := os.ReadFile("/proc/self/statm")
		must(t, err)
		if _, err := fmt.Sscan(string(b), &pages); err != nil {
			t.Fatal(err)
		}
		return pages
	}
	const count, size = 100, 64 << 20
	before := mapped()
	for range count {
		p := NewPages(size)
		p.Bytes()[0] = 1
		runtime.KeepAlive(p)
	}
	for deadline := time.Now().Add(time.Minute); mapped() > before+count*size/BlockSize/2; runtime.Gosched() {
		if time.Now().After(deadline) {
			t.Fatalf("%d pages are mapped, %d were", mapped(), before)
		}
		runtime.GC()
	}
}

// statfs counts blocks of Frsize, whatever the preferred size of a transfer is.
func TestSpaceUnit(t *testing.T) {
	for _, st := range []unix.Statfs_t{{Bsize: 1 << 20, Frsize: 4096}, {Bsize: 4096}} {
		st.Blocks, st.Bavail = 1000, 10
		if got, want := spaceOf(&st), (Space{Total: 1000 * 4096, Free: 10 * 4096}); got != want {
			t.Errorf("Bsize %d, Frsize %d: %+v", st.Bsize, st.Frsize, got)
		}
	}
}
