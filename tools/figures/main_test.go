package main

import (
	"os"
	"strings"
	"testing"
)

func TestReadmeIsCurrent(t *testing.T) {
	want, err := currentReadme("../..")
	if err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile("../../README.md"); err != nil || string(got) != want {
		t.Errorf("the figures in README.md are not those of the reports: run go -C tools run ./figures (%v)", err)
	}
}

func TestFormat(t *testing.T) {
	const report = `| a | **messages, msg/s** | 1,000 | 2,000 | 0.50 × | 0.4–0.6 |
|  | latency p50, µs | 5 | 10 | 0.50 × | 0.4–0.6 |
| b | messages, msg/s | 4 | 2 | 2.00 × | 1–3 |
|  | latency p50, µs | 4 | 2 | 2.00 × | 1–3 |
| alone | messages, msg/s | 4 | – | – |  |
`
	f := func(scenario, figure, want string) {
		t.Helper()
		if got, err := (row{"x", scenario, figure}).format(report); got != want || (err != nil) != (want == "") {
			t.Errorf("%s, %s: got %q (%v), want %q", scenario, figure, got, err, want)
		}
	}
	f("a", rate, "| x | 1,000 msg/s | 2,000 msg/s | **0.5 ×** |\n")
	f("a", latency, "| x | 5 µs | 10 µs | 0.5 × |\n")
	f("b", rate, "| x | 4 msg/s | 2 msg/s | 2.0 × |\n")
	f("b", latency, "| x | 4 µs | 2 µs | **2.0 ×** |\n")
	f("alone", rate, "")
	f("missing", rate, "")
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
