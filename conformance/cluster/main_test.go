package cluster

import (
	"os"
	"testing"

	"peregrine/conformance/harness"
)

func TestMain(m *testing.M) {
	harness.ParallelAtLeast(4) // the tests mostly wait for links
	os.Exit(m.Run())
}
