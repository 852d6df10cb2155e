package monitoring

import (
	"os/exec"
	"path/filepath"
	"testing"

	"peregrine/conformance/harness"
)

// TestCodeOfTheDashboard checks the types of the dashboard's modules, and lints them.
func TestCodeOfTheDashboard(t *testing.T) {
	t.Parallel()
	bin := filepath.Join(harness.Node(t, "testdata/package.json"), "node_modules", ".bin")
	web, err := filepath.Abs("../../internal/monitor/internal/dashboard/web")
	harness.Must(t, err)
	for _, command := range [][]string{
		{"tsc", "--checkJs", "--project", "testdata/tsconfig.json"},
		{"oxlint", "--deny-warnings", "--config", "testdata/oxlintrc.json", web},
	} {
		if out, err := exec.CommandContext(t.Context(), filepath.Join(bin, command[0]), command[1:]...).CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", command[0], err, out)
		}
	}
}
