package manual

import (
	"testing"

	"peregrine/conformance/harness"
)

// awaitOutput waits until a process prints a line that matches pattern.
func awaitOutput(t *testing.T, process *harness.Server, pattern string) {
	t.Helper()
	harness.Poll(t, "a line with "+pattern, func() bool { return process.Output.Count(pattern)+process.Log.Count(pattern) > 0 })
}
