package metrics

import (
	"flag"
	"os"
	"slices"
	"strings"
	"testing"

	"peregrine/internal/seams/survey"
)

var update = flag.Bool("update", false, "write the list of metrics into packaging/metrics.md")

// TestDocumentation: the page ends with the list that the table yields.
func TestDocumentation(t *testing.T) {
	const path, mark = "../../../../packaging/metrics.md",
		"<!-- The rest is written by: go test ./internal/monitor/internal/metrics -run Documentation -update -->\n"
	page, err := os.ReadFile(path)
	head, list, found := strings.Cut(string(page), mark)
	switch {
	case err != nil || !found:
		t.Fatalf("%s lacks the line %s: %v", path, mark, err)
	case *update:
		if err := os.WriteFile(path, []byte(head+mark+Markdown()), 0o644); err != nil {
			t.Fatal(err)
		}
	case list != Markdown():
		t.Errorf("%s is out of date; run this test with -update", path)
	}
}

// TestChoose: I3.
func TestChoose(t *testing.T) {
	chosen := func(limit int, weights []uint64, want ...uint64) {
		t.Helper()
		s := new(scrape)
		got := choose(s, "rows", limit, elements(weights), func(w uint64) uint64 { return w })
		if !slices.Equal(got, want) || s.leftOut[0].rows != len(weights)-len(want) {
			t.Errorf("%d of %v: got %v with %v left out, want %v", limit, weights, got, s.leftOut, want)
		}
	}
	chosen(3, nil)
	chosen(3, []uint64{0, 5}, 0, 5)
	chosen(2, []uint64{0, 0, 0}, 0, 0)
	chosen(2, []uint64{1, 1 << 63, 0, 900, 7}, 1<<63, 900)
	chosen(2, []uint64{0, 0, 1}, 0, 1)
	chosen(2, []uint64{8, 9, 15, 100}, 8, 100) // similar weights do not replace each other
}

// TestSourcesWithTheSameLabels: Prometheus refuses a series that appears twice.
func TestSourcesWithTheSameLabels(t *testing.T) {
	s := &survey.Stream{Origins: []survey.Origin{{Name: "A", Lag: 1}, {Name: "A", API: "far", Lag: 2}, {Name: "A", Lag: 4}}}
	rows := appendOrigins(nil, s)
	if len(rows) != 2 || rows[0].Lag != 5 || rows[1].Lag != 2 || s.Origins[0].Lag != 1 {
		t.Errorf("got %d rows, the first is %+v; the survey has %+v", len(rows), rows[0].Origin, s.Origins)
	}
}

// TestKeysOfTheConfiguration: keys in metadata can be anything, but names of metrics cannot.
func TestKeysOfTheConfiguration(t *testing.T) {
	out := newOutput("")
	f := flattener{page: "varz", id: "N", out: out, labels: newLabelMaker([]string{"server_id", "value"})}
	f.object("", map[string]any{"metadata": map[string]any{"a-b": 1.0, "a b\n": 2.0, "name": "x\xff", "zone": "no metric"}})
	var got []string
	for _, family := range out.families {
		got = append(got, family.GetName())
		if len(family.Metric) != 1 {
			t.Errorf("%s has %d series", family.GetName(), len(family.Metric))
		}
	}
	if want := []string{"gnatsd_varz_metadata_a_b", "gnatsd_varz_metadata_name"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
