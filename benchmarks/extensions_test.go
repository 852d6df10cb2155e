package benchmarks

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"peregrine/internal/commands/bench"
)

func TestScenariosOfHTTPAuth(t *testing.T) {
	runExtensions(t, sampleOf(t, "http-auth"), "500ms", "0.1")
}

func TestScenariosOfQueues(t *testing.T) { runExtensions(t, sampleOf(t, "queues"), "200ms", "0.02") }

func TestEverydayScenarios(t *testing.T) {
	set := "everyday"
	if os.Getenv("SOAK") == "" {
		set = "everyday-jobs,everyday-16k,everyday-watchers-3"
	}
	runExtensions(t, set, "200ms", "0.02")
}

func TestBackupScenarios(t *testing.T) {
	set := "backup"
	if os.Getenv("SOAK") == "" {
		set = "backup-restore"
	}
	runExtensions(t, set, "200ms", "0.002")
}

// sampleOf returns the names of a sample of a set.
func sampleOf(t *testing.T, set string) string {
	t.Helper()
	all, err := bench.FindScenarios(set)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, s := range sample(t, 5, all) {
		names = append(names, s.Name)
	}
	return strings.Join(names, ",")
}

// runExtensions runs a set of scenarios. Those for features that nats-server lacks have figures of one server.
func runExtensions(t *testing.T, set, duration, scale string) {
	report := filepath.Join(t.TempDir(), "report.json")
	var out bytes.Buffer
	code := bench.Main([]string{
		"--server", binaries.peregrine, "--reference", binaries.reference, "--scenario", set, "--pairs", "1",
		"--duration", duration, "--warmup", "20ms", "--scale", scale, "--patience", "1m", "--json", report,
	}, &out, &out)
	r, err := bench.LoadReport(report)
	if code != 0 || err != nil {
		t.Fatalf("code %d, %v\n%s", code, err, &out)
	}
	all, err := bench.FindScenarios(set)
	if err != nil || len(all) == 0 || len(r.Scenarios) != len(all) {
		t.Fatalf("the report has %d of %d scenarios (%v)", len(r.Scenarios), len(all), err)
	}
	for i, s := range all {
		if got := r.Scenarios[i]; len(got.A[s.Main]) != 1 ||
			(len(got.B) > 0) != (s.Name == "queue-serial" || strings.HasPrefix(s.Name, "everyday")) {
			t.Errorf("%s has no figure %s, or the wrong servers\n%s", s.Name, s.Main, &out)
		}
		if got := r.Scenarios[i].A; len(got["own_all_mb"]) != len(got["rss_all_mb"]) {
			t.Errorf("%s does not have private and resident memory side by side\n%s", s.Name, &out)
		}
	}
}
