//go:build unix

package tokenscan

import (
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// guardedPage returns a page between two pages that must not be read.
func guardedPage(t testing.TB) []byte {
	size := os.Getpagesize()
	all, err := unix.Mmap(-1, 0, 3*size, unix.PROT_NONE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Munmap(all) })
	page := all[size : 2*size : 2*size]
	if err := unix.Mprotect(page, unix.PROT_READ|unix.PROT_WRITE); err != nil {
		t.Fatal(err)
	}
	return page
}

// FuzzLine checks I1 and I2: every prefix of the input is scanned at both ends of a page.
func FuzzLine(f *testing.F) {
	for _, length := range []int{0, 1, 15, 16, 62, 63, 64, 90, 120, 127, 128, 129} {
		for _, rest := range []string{"", " 5\r\nhello\r\n", " _INBOX.a.b 5\r\n", " _INBOX.a.b 12 17\r\nNATS/1.0\r\n\r\nhello\r\n"} {
			f.Add([]byte(strings.Repeat("s", length) + rest + strings.Repeat("y", window)))
		}
	}
	page := guardedPage(f)
	f.Fuzz(func(t *testing.T, b []byte) {
		for n := range min(len(b), 3*window) + 1 {
			for _, placed := range [][]byte{page[:n], page[len(page)-n:]} {
				copy(placed, b)
				compare(t, placed)
			}
		}
	})
}
