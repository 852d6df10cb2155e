package harness

import (
	"errors"
	"os"
	"os/exec"
	"testing"
)

// browsers are the usual names of Chromium's executable.
var browsers = []string{"chromium", "chromium-browser", "google-chrome", "google-chrome-stable", "chrome"}

// Browser returns the path of Chromium: the value of the environment variable CHROMIUM, or
// the first of the usual names in PATH.
func Browser() (string, error) {
	if path := os.Getenv("CHROMIUM"); path != "" {
		return exec.LookPath(path)
	}
	for _, name := range browsers {
		if path, err := exec.LookPath(name); err == nil {
			return path, nil
		}
	}
	return "",
		errors.New("this test needs Chromium: install it (on Debian: apt-get install chromium), or set CHROMIUM to the path of its executable")
}

// Browse opens a page in a headless Chromium with an empty profile. The browser ends with the
// test. If the test fails, it shows what the page has written to its console.
func Browse(tb testing.TB, seat Seat, url string) {
	tb.Helper()
	path, err := Browser()
	if err != nil {
		tb.Fatal(err)
	}
	args := []string{
		path, "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update",
		"--disable-sync", "--enable-logging=stderr", "--user-data-dir=" + tb.TempDir(),
	}
	if os.Geteuid() == 0 {
		args = append(args, "--no-sandbox") // as root, Chromium does not start without it
	}
	Run(tb, seat, append(args, url)...)
}
