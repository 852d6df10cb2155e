package machine

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"unsafe"
)

func TestUnchangedMappings(t *testing.T) {
	entry := func(head string, anonymous, swap int) string {
		return fmt.Sprintf("%s\nRss: 64 kB\nAnonymous: %d kB\nSwap: %d kB\nVmFlags: rd mr\n", head, anonymous, swap)
	}
	smaps := entry("1000-2000 r-xp 00000000 fe:00 9   /my bin/p", 0, 0) +
		entry("2000-3000 r--p 00001000 fe:00 9   /my bin/p", 4, 0) +
		entry("3000-4000 r--p 00002000 fe:00 9   /my bin/p", 0, 4) +
		entry("4000-5000 rw-p 00003000 fe:00 9   /my bin/p", 0, 0) +
		entry("5000-6000 r--s 00000000 fe:00 7   /data/1.blk", 0, 0) +
		entry("6000-7000 r--p 00000000 00:00 0", 0, 0) +
		entry("7000-8000 r--p 00004000 fe:00 9   /my bin/p", 0, 0)
	if got, want := unchangedMappings(smaps, "/my bin/p"), []mapping{{0x1000, 0x2000}, {0x7000, 0x8000}}; !slices.Equal(got, want) {
		t.Errorf("got %x, want %x", got, want)
	}
}

func TestReturnProgramPages(t *testing.T) {
	shared := func() (pages int) {
		text, err := os.ReadFile("/proc/self/statm")
		if err == nil {
			_, err = fmt.Sscan(string(text), new(int), new(int), &pages)
		}
		if err != nil {
			t.Fatal(err)
		}
		return pages
	}
	before := shared()
	ReturnProgramPages()
	if after := shared(); after >= before {
		t.Errorf("%d pages of files were resident, and now %d are", before, after)
	}
	_, err := userfaultFD()
	flags := smapsField(t, uintptr(unsafe.Pointer(unsafe.StringData("a constant of the program"))), "VmFlags:")
	if slices.Contains(flags, "uw") != (err == nil) {
		t.Errorf("the mapping has the flags %v, and the error of userfaultfd is %v", flags, err)
	}
}
