package main

import (
	"os"
	"strings"
	"testing"
)

func TestPagesAreCurrent(t *testing.T) {
	for _, table := range tables {
		want, err := table.currentPage("../..")
		if err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile("../../" + table.page); err != nil || string(got) != want {
			t.Errorf("the figures in %s are not those of the reports: run go -C tools run ./figures (%v)", table.page, err)
		}
	}
}

func TestHeadlineMarksLosses(t *testing.T) {
	f := func(h headline, want string) {
		t.Helper()
		if got := h.String(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	f(headline{"x", rate, 1000, 2000, 30, 0.5}, "| x | msg/s | **1,000** | 2,000 | 30 | 0.5 × |\n")
	f(headline{"x", rate, 4, 2, 0, 0}, "| x | msg/s | 4 | 2 | | |\n")
	f(headline{"x", latency, 4, 2, 0, 1.5}, "| x | p50, µs | **4** | 2 | | **1.5 ×** |\n")
}

func TestHeadlinesNeedEveryScenario(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("../../benchmarks/results/readme")); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(dir + "/slowdisk.md"); err != nil {
		t.Fatal(err)
	}
	if table, err := headlineTable(dir); err != nil || !strings.Contains(table, "not measured") {
		t.Errorf("without the slow disk: %v\n%s", err, table)
	}
	if err := os.WriteFile(dir+"/fsync.json", []byte(`{"scenarios":[]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if table, err := headlineTable(dir); err == nil {
		t.Errorf("a report without scenarios yields\n%s", table)
	}
}

func TestRounded(t *testing.T) {
	for value, want := range map[float64]string{6104351: "6,100,000", 605071: "610,000", 996: "1,000", 2.48: "2.5", 0.055: "0.055"} {
		if got := rounded(value); got != want {
			t.Errorf("%v: got %s, want %s", value, got, want)
		}
	}
}

func TestStockRowUsesTheLastMeasurement(t *testing.T) {
	const report = `Rounds: 5 of 400ms.
## a
| default | 5/5 | 1 | 1 | 1 |
| nats | 5/5 | 1 | 1 | 1 |
| default / nats | 1.00 (1–1) | 1.00 (1–1) | 1.00 (1–1) | – |
Rounds: 5 of 1.5s.
## a
| default | 5/5 | 13404 | 1 | 1 |
| nats | 5/5 | 10111 | 1 | 1 |
| default / nats | 1.32 (1–2) | 1.14 (1–2) | – | – |
# another run
| default | version |  |  |
`
	const want = "| x | 13,000 | 10,000 | 1.3 × | **1.1 ×** | – | 5 of 1.5s |\n"
	if got, err := (stockRow{"x", "a"}).format(report); got != want {
		t.Errorf("got %q (%v), want %q", got, err, want)
	}
	if got, err := (stockRow{"x", "missing"}).format(report); err == nil {
		t.Errorf("a missing row yields %q", got)
	}
	if got, err := (stockRow{"x", "a"}).format(strings.Replace(report, "10111", "–", 1)); err == nil {
		t.Errorf("a failed run yields %q", got)
	}
}
