package main

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"peregrine/internal/base/machine"
)

// TestRuntimeLimit: the collector gets the operator's limit, unless the container has less.
func TestRuntimeLimit(t *testing.T) {
	const none = machine.NoLimit
	f := func(l memoryLimits, configured, want int64) {
		t.Helper()
		if got, _ := l.forProcess(configured); got != want {
			t.Errorf("%d, want %d", got, want)
		}
	}
	f(memoryLimits{environment: none, container: none}, 0, none)
	f(memoryLimits{environment: none, container: 1000}, 0, 900)
	f(memoryLimits{environment: 950, container: 1000}, 0, 950)
	f(memoryLimits{environment: 5000, container: 1000}, 0, 900)
	f(memoryLimits{environment: 500, container: 1000}, 700, 700)
	f(memoryLimits{environment: 500, container: 1000}, 7000, 900)
}

// TestTimeZones: the program has the time zones that an image lacks.
func TestTimeZones(t *testing.T) {
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	content, err := os.ReadFile(program)
	if err != nil {
		t.Fatal(err)
	}
	// Joined here, so that the name is not in the program because of this test.
	if name := strings.Join([]string{"America", "Argentina", "ComodRivadavia"}, "/"); !bytes.Contains(content, []byte(name)) {
		t.Error("there are no time zones in the program")
	}
}
