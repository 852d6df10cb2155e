package machine

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// smapsField returns the words of a field, for the mapping that contains an address.
func smapsField(t *testing.T, address uintptr, name string) []string {
	t.Helper()
	smaps, err := os.ReadFile("/proc/self/smaps")
	if err != nil {
		t.Fatal(err)
	}
	inside := false
	for line := range strings.Lines(string(smaps)) {
		var m mapping
		if _, err := fmt.Sscanf(line, "%x-%x", &m.from, &m.to); err == nil {
			inside = m.from <= address && address < m.to
		} else if inside && strings.HasPrefix(line, name) {
			return strings.Fields(line)[1:]
		}
	}
	t.Fatalf("no %s for the address %x", name, address)
	return nil
}

func TestOnlyUsedPagesBecomeResident(t *testing.T) {
	if _, err := userfaultFD(); err != nil {
		t.Skipf("this system cannot stop fault-around: %v", err)
	}
	const size, stride = 1 << 20, 128 << 10
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, slices.Repeat([]byte{1}, size), 0o600); err != nil {
		t.Fatal(err)
	}
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	pages, err := unix.Mmap(int(file.Fd()), 0, size, unix.PROT_READ, unix.MAP_PRIVATE)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Munmap(pages) }()
	from := uintptr(unsafe.Pointer(&pages[0]))
	if err := stopFaultAround(mapping{from, from + size}); err != nil {
		t.Fatal(err)
	}
	used, residentKiB := 0, 0
	for i := 0; i < size; i += stride {
		used += int(pages[i])
	}
	_, err = fmt.Sscan(smapsField(t, from, "Rss:")[0], &residentKiB)
	if err != nil || used != size/stride || residentKiB<<10 > used*os.Getpagesize() {
		t.Errorf("%d used pages take %d KiB (%v)", used, residentKiB, err)
	}
}

func TestUnfiltered(t *testing.T) {
	for lines, want := range map[string]bool{"Seccomp:\t0\n": true, "Seccomp:\t2\n": false, "Seccomp_filters:\t0\n": false, "": false} {
		if got := unfiltered("Name:\tp\n" + lines); got != want {
			t.Errorf("%q: got %v", lines, got)
		}
	}
}
