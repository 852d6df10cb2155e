package harness

import (
	"os"
	"testing"
)

func TestReferenceRunsAreListed(t *testing.T) {
	path := File(t, "runs", "")
	t.Setenv("REFERENCE_RUNS", path)
	for _, seat := range Seats {
		t.Run(seat.String(), func(t *testing.T) { Run(t, seat, "true").Exit() })
	}
	if got, err := os.ReadFile(path); err != nil || string(got) != "peregrine/conformance/harness TestReferenceRunsAreListed\n" {
		t.Errorf("%q, %v", got, err)
	}
}
