package main

import (
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

// A row names one figure by its report, and by the first two columns there.
type row struct{ text, report, scenario, figure string }

const (
	run      = "run-2-cores.md"
	everyday = "everyday-2-cores.md"

	rate    = "messages, msg/s" // the only figure here for which more is better
	latency = "latency p50, µs"
)

var rows = []row{
	{"one publisher to one subscriber, 16 B on 100 subjects", run, "1 → 1, 16 B, 100 subjects", rate},
	{"median latency of a request", run, "request/reply, 1 pair, 64 B", latency},
	{"private memory of an idle connection", run, "1,000 idle connections", "private memory per connection, KiB"},
	{"into a stream with three replicas, 1,000 messages in flight", run, "three replicas: async publish, 128 B, window 1,000", rate},
	{"out of that stream", run, "three replicas: pull with explicit acks, 128 B", rate},
	{"pause after the crash of its leader", run, "three replicas: the leader is killed", "fault until all streams acknowledge again, s"},
	{"median wait for an acknowledgement, at 100 publishes a second", everyday, "100 publishes/s", latency},
	{"ten publishers that await each acknowledgement", run, "10 synchronous publishers, 128 B", rate},
	{"the same if nats-server syncs too", run, "10 synchronous publishers, 128 B, both synced", rate},
}

const begin, end = "<!-- written by: go -C tools run ./figures -->\n", "<!-- end of figures -->\n"

func main() {
	text, err := currentReadme("..")
	if err == nil {
		err = os.WriteFile("../README.md", []byte(text), 0o644)
	}
	if err != nil {
		log.Fatal(err)
	}
}

// currentReadme returns the README of the repository at root, with the table that the reports yield.
func currentReadme(root string) (string, error) {
	readme, err := os.ReadFile(filepath.Join(root, "README.md"))
	if err != nil {
		return "", err
	}
	head, rest, _ := strings.Cut(string(readme), begin)
	_, tail, found := strings.Cut(rest, end)
	if !found {
		return "", errors.New("README.md lacks the comments around its table")
	}
	table := "| | Peregrine | nats-server | ratio |\n|---|--:|--:|--:|\n"
	var origin string
	for _, r := range rows {
		report, err := os.ReadFile(filepath.Join(root, "benchmarks/results", r.report))
		if err != nil {
			return "", err
		}
		line, err := r.format(string(report))
		if err != nil {
			return "", fmt.Errorf("%s: %w", r.report, err)
		}
		table += line
		measured := describe(string(report))
		if measured == "" || origin != "" && measured != origin {
			return "", fmt.Errorf("%s does not name the programs and the machine of the other reports: %q", r.report, measured)
		}
		origin = measured
	}
	return head + begin + "\n" + table + "\n" + origin + " Losses are bold.\n\n" + end + tail, nil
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
		ratio := cells[4]
		factor, err := strconv.ParseFloat(strings.TrimSuffix(ratio, " ×"), 64)
		if err != nil {
			return "", fmt.Errorf("%s: %w", r.scenario, err)
		}
		if r.figure == rate && factor < 1 || r.figure != rate && factor > 1 {
			ratio = "**" + ratio + "**"
		}
		unit := r.figure[strings.LastIndex(r.figure, " "):]
		return fmt.Sprintf("| %s | %s | %s | %s |\n", r.text, cells[2]+unit, cells[3]+unit, ratio), nil
	}
	return "", fmt.Errorf("no figure %q for %q", r.figure, r.scenario)
}
