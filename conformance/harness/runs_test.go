package harness

import (
	"os"
	"testing"
)

func TestReferenceRunsAreListed(t *testing.T) {
	path := File(t, "runs", "")
	t.Setenv("SERVERS_USED", path)
	t.Run("theirs", func(t *testing.T) { Run(t, Reference, "true").Exit() })
	t.Run("ours", func(t *testing.T) { Run(t, Peregrine, "true").Exit() })
	t.Run("a command", func(t *testing.T) { Binary(t, Peregrine) })
	t.Run("shared", func(t *testing.T) { OnlyReference(t) })
	want := ""
	for _, line := range []string{"theirs reference", "ours peregrine", "a_command peregrine", "shared only-reference"} {
		want += "peregrine/conformance/harness " + t.Name() + "/" + line + "\n"
	}
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		t.Errorf("%q, %v", got, err)
	}
}
