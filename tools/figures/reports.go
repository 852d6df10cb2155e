package main

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
)

// A report is the part of a JSON report of `peregrine bench` that the README needs.
type report struct {
	path        string
	Environment struct {
		CPU   string
		Cores int
	}
	Seats     []struct{ Version string }
	Scenarios []scenario
}

// A scenario has the figures of each run of Peregrine (A) and of nats-server (B), by the key of their metric.
type scenario struct {
	Name, Error string
	A, B        map[string][]float64
	Ratio       map[string]struct{ Median float64 }
}

func readReport(path string) (*report, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	r := &report{path: path}
	if err := json.Unmarshal(data, r); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return r, nil
}

// scenario fails unless both servers have figures for the metric.
func (r *report) scenario(name string, m metric) (scenario, error) {
	for _, s := range r.Scenarios {
		if s.Name == name && s.Error == "" && len(s.A[m.key]) > 0 && len(s.B[m.key]) > 0 {
			return s, nil
		}
	}
	return scenario{}, fmt.Errorf("%s has no successful runs of %s", r.path, name)
}

// lastVersion finds Peregrine's own version behind that of its protocol, or the version of nats-server.
var lastVersion = regexp.MustCompile(`\d+\.\d+\.\d+[^\s)]*\)?$`)

// origin says what the report has measured. It follows a successful call of scenario.
func (r *report) origin() string {
	version := func(seat int) string { return strings.TrimSuffix(lastVersion.FindString(r.Seats[seat].Version), ")") }
	return fmt.Sprintf("Measured with Peregrine %s and nats-server %s on %d cores (%s).",
		version(0), version(1), r.Environment.Cores, r.Environment.CPU)
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

// readRow returns numbers from the first row of a Markdown report that has the title and these columns. The title is column 0.
func readRow(path, title string, columns ...int) ([]float64, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(data)) {
		cells := strings.Split(line, " | ")
		if cells[0] != "| "+title || len(cells) <= slices.Max(columns) {
			continue
		}
		var chosen []string
		for _, column := range columns {
			chosen = append(chosen, cells[column])
		}
		values, err := numbers(chosen...)
		if err != nil {
			return nil, fmt.Errorf("%s, row %q: %w", path, title, err)
		}
		return values, nil
	}
	return nil, fmt.Errorf("%s has no row %q", path, title)
}
