//go:build unix

package main

import (
	"regexp"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

func TestSmallServerStartsWithoutACollection(t *testing.T) {
	if raced() {
		return // such a build allocates much more
	}
	t.Setenv("GODEBUG", "gctrace=1")
	t.Setenv("GOMAXPROCS", "2")
	t.Setenv("GOGC", "")
	c := startChild(t, "-js", "-sd", t.TempDir())
	c.waitLog(`Server is ready`)
	c.signal(syscall.SIGTERM)
	if _, log := c.waitEnd(); strings.Contains(log, "gc 1 @") {
		t.Error(log)
	}
}

func raced() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

// TestPackagesAllocateLittleAtTheStart: every server pays for these bytes, whatever it uses. They are about 2,600 KiB, of
// which the S3 client takes 340.
func TestPackagesAllocateLittleAtTheStart(t *testing.T) {
	bytesMax := 2900 << 10
	if raced() {
		bytesMax *= 2 // such a build allocates about two thirds more
	}
	t.Setenv("GODEBUG", "inittrace=1")
	_, log := startChild(t, "-v").waitEnd()
	sum := 0
	for _, line := range regexp.MustCompile(`(?m)^init .* (\d+) bytes`).FindAllStringSubmatch(log, -1) {
		n, _ := strconv.Atoi(line[1])
		sum += n
	}
	t.Logf("the initialisation allocates %d bytes", sum)
	if sum == 0 || sum > bytesMax {
		t.Errorf("want 1 to %d bytes:\n%s", bytesMax, log)
	}
}
