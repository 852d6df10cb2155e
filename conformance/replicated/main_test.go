package replicated

import (
	"os"
	"testing"

	"peregrine/conformance/harness"
)

func TestMain(m *testing.M) {
	harness.ParallelAtLeast(4)
	os.Exit(m.Run())
}
