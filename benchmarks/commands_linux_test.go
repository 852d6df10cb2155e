package benchmarks

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// measuringCommand builds a command. The returned function runs one round of it, and checks that it leaves no data.
func measuringCommand(t *testing.T, name string) func(args ...string) (string, error) {
	binary := filepath.Join(t.TempDir(), name)
	build(".", binary, "./cmd/"+name)
	return func(args ...string) (string, error) {
		dir := t.TempDir()
		common := []string{"-peregrine", binaries.peregrine, "-reference", binaries.reference, "-dir", dir, "-rounds", "1"}
		out, err := exec.Command(binary, append(common, args...)...).CombinedOutput()
		if left, _ := os.ReadDir(dir); len(left) > 0 {
			t.Errorf("%s has left %v", name, left)
		}
		return string(out), err
	}
}

func reportHas(t *testing.T, report string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(report, part) {
			t.Errorf("%q is missing from:\n%s", part, report)
		}
	}
}

func TestStock(t *testing.T) {
	cli := filepath.Join(t.TempDir(), "nats")
	build("../conformance/testdata/tools", cli, "github.com/nats-io/natscli/nats")
	stock := measuringCommand(t, "stock")
	rows := "all"
	if testing.Short() {
		rows = "fanout,request-tls,sync-file,fetch"
	}
	report, err := stock("-nats", cli, "-msgs", "100", "-rows", rows)
	if err != nil {
		t.Fatalf("%v\n%s", err, report)
	}
	reportHas(t, report, " runs of 100 messages", "## fetch", "| tuned | 1/1 |", "| default / nats-fsync |")

	// The server rejects the client, which has no token.
	report, err = stock("-nats", cli, "-duration", "10ms", "-rows", "request", "-variants", "default,nats", "-peregrine-args", "--auth x")
	if err == nil {
		t.Error("exit code 0 after a failed run")
	}
	reportHas(t, report, "**FAILED** default, pilot", "**FAILED** default, round 1", "| default | 0/1 |", "| nats | 1/1 |")
}

func TestLatency(t *testing.T) {
	wide, svg := measuringCommand(t, "wide"), filepath.Join(t.TempDir(), "latency.svg")
	report, err := wide("-latency", "-only", "connect-tls|plain|flood-128|paced-request", "-bystanders", "all", "-svg", svg,
		"-limit", "100ms", "-duration", "50ms")
	if err != nil {
		t.Fatalf("%v\n%s", err, report)
	}
	reportHas(t, report, "## flood-128/alone", "| default / limit |", "| tuned / nats |", "Skipped connect-tls: ")
	if drawn, err := os.ReadFile(svg); err != nil || !strings.Contains(string(drawn), "paced-request/idle: request") {
		t.Errorf("%v\n%s", err, drawn)
	}
}

func TestWide(t *testing.T) {
	wide, chart := measuringCommand(t, "wide"), filepath.Join(t.TempDir(), "wide.svg")
	report, err := wide("-only", "start|operator|mqtt|http|r3-fetch|512m-replay|huge", "-huge", "2", "-limit", "100ms", "-svg", chart)
	if err != nil {
		t.Fatalf("%v\n%s", err, report)
	}
	reportHas(t, report, "| operator/start |", "| mqtt/resume |", "| http/kv-put |", "| r3-fetch/ack-sync |", "| huge/read |",
		"| **all against nats-server** | 1 |", "## Worst phases")
	if !strings.Contains(report, "Skipped 512m-replay: it needs root") {
		reportHas(t, report, "| 512m-replay/whole |")
	}
	if drawn, err := os.ReadFile(chart); err != nil || !strings.Contains(string(drawn), "<title>huge/write: ") {
		t.Errorf("%v\n%s", err, drawn)
	}

	// This program knows --version, and is no server.
	report, err = wide("-only", "start", "-peregrine", "true")
	if err == nil {
		t.Error("exit code 0 after a failed run")
	}
	reportHas(t, report, "**FAILED** start × 1 on Peregrine")
}
