package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// A row names one figure by the first two columns of capacityReport.
type row struct{ text, scenario, figure string }

const (
	capacityReport = "headlines-2-cores.md"

	rate    = "messages, msg/s" // the only figure here for which more is better
	latency = "latency p50, µs"
)

var rows = []row{
	{"one publisher to one subscriber, 16 B on 100 subjects", "1 → 1, 16 B, 100 subjects", rate},
	{"median request latency", "request/reply, 1 pair, 64 B", latency},
	{"private memory per idle connection", "1,000 idle connections", "private memory per connection, KiB"},
	{"publish to three replicas, 1,000 messages in flight", "three replicas: async publish, 128 B, window 1,000", rate},
	{"failover after a leader crash", "three replicas: the leader is killed", "fault until all streams acknowledge again, s"},
	{"median publish latency at 100 msg/s, only Peregrine fsyncs", "100 publishes/s", latency},
	{"throughput of ten synchronous publishers, only Peregrine fsyncs", "10 synchronous publishers, 128 B", rate},
	{"the same when both servers fsync", "10 synchronous publishers, 128 B, both synced", rate},
}

// capacityTable returns the results of Peregrine's own load generator from the report in dir.
func capacityTable(dir string) (string, error) {
	report, err := os.ReadFile(filepath.Join(dir, capacityReport))
	if err != nil {
		return "", err
	}
	origin := describe(string(report))
	if origin == "" {
		return "", fmt.Errorf("%s does not name the programs and the machine", capacityReport)
	}
	table := "| | Peregrine | nats-server | ratio |\n|---|--:|--:|--:|\n"
	for _, r := range rows {
		line, err := r.format(string(report))
		if err != nil {
			return "", fmt.Errorf("%s: %w", capacityReport, err)
		}
		table += line
	}
	return table + "\n" + origin, nil
}

var reportHead = regexp.MustCompile(`(?m)^\* A: .*\(peregrine (\S+)\)\n\* B: .* v(\S+)\n\* ([^,]+), (\d+) cores`)

// describe says what a report has measured. It returns "" if the report does not tell.
func describe(report string) string {
	m := reportHead.FindStringSubmatch(report)
	if m == nil {
		return ""
	}
	return fmt.Sprintf("Measured with Peregrine %s and nats-server %s on %s cores (%s).", m[1], m[2], m[4], m[3])
}

// format returns the line of the README for the figure in a report.
func (r row) format(report string) (string, error) {
	var scenario string
	for line := range strings.Lines(strings.ReplaceAll(report, "**", "")) {
		cells := strings.Split(line, " | ")
		if len(cells) < 5 {
			continue
		}
		if title := strings.Trim(cells[0], "| "); title != "" { // only the first line of a scenario names it
			scenario = title
		}
		if scenario != r.scenario || cells[1] != r.figure {
			continue
		}
		values, err := numbers(cells[2:5]...)
		if err != nil {
			return "", fmt.Errorf("%s: %w", r.scenario, err)
		}
		ratio := formatRatio(values[2], r.figure == rate)
		unit := r.figure[strings.LastIndex(r.figure, " "):]
		return fmt.Sprintf("| %s | %s | %s | %s |\n", r.text, rounded(values[0])+unit, rounded(values[1])+unit, ratio), nil
	}
	return "", fmt.Errorf("no figure %q for %q", r.figure, r.scenario)
}
