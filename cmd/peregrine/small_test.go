//go:build unix

package main

import (
	"regexp"
	"runtime/debug"
	"slices"
	"strconv"
	"testing"
)

// TestPackagesAllocateLittleAtTheStart: every server pays for these bytes, whatever it uses. They are about 2,600 KiB, of
// which the S3 client takes 340.
func TestPackagesAllocateLittleAtTheStart(t *testing.T) {
	bytesMax := 2900 << 10
	if info, ok := debug.ReadBuildInfo(); ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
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
