package main

import (
	"encoding/xml"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/benchmarks/internal/rig"
)

func TestReport(t *testing.T) {
	var all results
	add := func(phase string, in setting, reference bool, micros ...float64) {
		for _, m := range micros {
			all.add(phase, in, 1, reference, sample{micros: m, privateMiB: 60 / m, residentMiB: 1})
		}
	}
	everyday, bare := setting{title: "everyday"}, setting{title: "HTTP", bare: true}
	add("a/good", everyday, false, 9, 1, 5)
	add("a/good", everyday, true, 8, 30, 9)
	add("a/<bad>", everyday, false, 4)
	add("a/<bad>", everyday, true, 2)
	add("a/own", everyday, false, 4)
	add("http/get", bare, false, 9)
	add("http/get", bare, true, 3)

	var out strings.Builder
	all.print(&out)
	for _, want := range []string{
		"| everyday | 1 | 2 | 0.50 | 1 | 1 | 2.00 | 1.29; 3.33 | 1.00; 1.00 |", "| HTTP | 1 | 1 | 3.00 |", "nats-server** | 1 | 2 | 0.50 |",
		"| a/good | 0.12 | 1.00 / 8.00 | 6.7 / 2.0 |",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in:\n%s", want, &out)
		}
	}
	var svg struct {
		Bars []string `xml:"rect>title"`
	}
	if err := xml.Unmarshal(chart(all.sorted()), &svg); err != nil || !slices.Equal(svg.Bars, []string{"a/<bad>: 2.00", "a/good: 0.12"}) {
		t.Errorf("bars %q, error %v", svg.Bars, err)
	}
}

func TestLatencyReport(t *testing.T) {
	var l latencies
	add := func(phase, variant string, samples int, micros ...time.Duration) {
		for _, m := range micros {
			figures := percentilesOf(slices.Repeat([]time.Duration{m * time.Microsecond}, samples))
			l.add(latencyKey{phase, "core", 1}, setting{}, variant, figures, rig.Figures{rateColumn: 1})
		}
	}
	add("a/good", "default", minSamples, 900, 10, 50)
	add("a/good", natsName, minSamples, 400, 400, 1)
	add("a/bad", "default", minSamples, 200)
	add("a/bad", natsName, minSamples, 100)
	add("a/short", "default", minSamples-1, 9000)
	add("a/short", natsName, minSamples, 1)

	var out strings.Builder
	l.print(&out)
	_, worst, _ := strings.Cut(out.String(), "## Worst phases")
	if !strings.Contains(out.String(), "| core | default | 2 | 100 | 100 | 0.50 | 0.50 | 0.50 | 1 |") ||
		!strings.Contains(worst, "--:|\n| a/bad | 2.00 | 2.00 | 200 / 100 |") {
		t.Error(&out)
	}
	var svg struct {
		Curves []string `xml:"g>polyline"`
	}
	if err := xml.Unmarshal(l.chart(), &svg); err != nil || len(svg.Curves) != 2 {
		t.Errorf("%d curves, error %v", len(svg.Curves), err)
	}
}

func TestAStallCountsForTheOperationsThatWereDue(t *testing.T) {
	var b bystander
	began := time.Now()
	b.record(began, began.Add(pause/2))
	b.record(began, began.Add(5*pause/2))
	if want := []time.Duration{pause / 2, 5 * pause / 2, 3 * pause / 2, pause / 2}; !slices.Equal(b.waits, want) || len(b.longWaits) != 1 {
		t.Errorf("waits %v, of which %d are long", b.waits, len(b.longWaits))
	}
}

func TestWorkloadsHaveDifferentNames(t *testing.T) {
	seen := map[string]bool{}
	for _, w := range (&options{only: everything}).workloads() {
		if seen[w.name] {
			t.Errorf("%s occurs twice", w.name)
		}
		seen[w.name] = true
	}
}
