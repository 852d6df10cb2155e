package main

import (
	"encoding/xml"
	"slices"
	"strings"
	"testing"
)

func TestReport(t *testing.T) {
	var all results
	add := func(phase string, in setting, reference bool, micros ...float64) {
		for _, m := range micros {
			all.add(phase, in, 1, reference, sample{micros: m})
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
		"| everyday | 1 | 2 | 0.50 | 1 | 1 | 2.00 |", "| HTTP | 1 | 1 | 3.00 |", "nats-server** | 1 | 2 | 0.50 |",
		"| a/good | 0.12 | 1.00 / 8.00 |",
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

func TestWorkloadsHaveDifferentNames(t *testing.T) {
	seen := map[string]bool{}
	for _, w := range (&options{only: everything}).workloads() {
		if seen[w.name] {
			t.Errorf("%s occurs twice", w.name)
		}
		seen[w.name] = true
	}
}
