package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// stockReport holds the output of one or more runs of make bench-stock, after a line that names the revision.
const stockReport = "stock-2-cores.md"

// A stockRow selects a section of stockReport by its heading.
type stockRow struct{ text, heading string }

// docs/benchmarks.md describes the CPU placement of the first four rows.
var stockRows = []stockRow{
	{"request/reply, one client, 128 B", "request"},
	{"direct get, 128 B", "get"},
	{"synchronous publish, memory, 128 B", "sync-memory"},
	{"synchronous publish, file, 128 B", "sync-file"},
	{"request/reply, 50 clients, 128 B", "request-50"},
	{"one publisher to one subscriber, 16 KiB", "1to1-16k"},
	{"asynchronous publish, file, 4 KiB", "async-4k"},
	{"asynchronous publish, file, 16 KiB", "async-16k"},
}

var (
	stockHead   = regexp.MustCompile(`(?s)Peregrine is revision (\S+)\..*?\n([^,\n]+), (\d+) CPUs.*?\| nats \| nats-server: v(\S+)`)
	stockRounds = regexp.MustCompile(`Rounds: (\d+ of \S+)\.\s`)
)

// stockTable returns the results of the stock nats bench from the report in dir.
func stockTable(dir string) (string, error) {
	report, err := os.ReadFile(filepath.Join(dir, stockReport))
	if err != nil {
		return "", err
	}
	head := stockHead.FindStringSubmatch(string(report))
	if head == nil {
		return "", fmt.Errorf("%s does not name the revision, the machine and the version of nats-server", stockReport)
	}
	table := "| | Peregrine msg/s | nats-server msg/s | throughput | server CPU per message | median latency | rounds |\n" +
		"|---|--:|--:|--:|--:|--:|--:|\n"
	for _, r := range stockRows {
		line, err := r.format(string(report))
		if err != nil {
			return "", fmt.Errorf("%s, section %s: %w", stockReport, r.heading, err)
		}
		table += line
	}
	origin := fmt.Sprintf("Measured with Peregrine %s and nats-server %s on %s cores (%s).", head[1], head[4], head[3], head[2])
	return table + "\n" + origin, nil
}

// format returns the line for r. If the report has several measurements of r, it uses the last.
func (r stockRow) format(report string) (string, error) {
	start := strings.LastIndex(report, "\n## "+r.heading+"\n") + 1
	rounds := stockRounds.FindAllStringSubmatch(report[:start], -1)
	if rounds == nil {
		return "", fmt.Errorf("no run has measured %s", r.heading)
	}
	section, _, _ := strings.Cut(report[start:], "\n#")
	cell := func(variant string, column int) string {
		for line := range strings.Lines(section) {
			if cells := strings.Split(line, " | "); cells[0] == "| "+variant && column < len(cells) {
				return cells[column]
			}
		}
		return ""
	}
	rates, err := numbers(cell("default", 2), cell("nats", 2))
	if err != nil {
		return "", err
	}
	cells := []string{r.text, rounded(rates[0]), rounded(rates[1])}
	const rateColumn, latencyColumn = 1, 3 // CPU time is between them
	for column := rateColumn; column <= latencyColumn; column++ {
		text := cell("default / nats", column)
		if text != "–" { // not every workload reports latency
			ratio, err := numbers(text)
			if err != nil {
				return "", err
			}
			text = formatRatio(ratio[0], column == rateColumn)
		}
		cells = append(cells, text)
	}
	cells = append(cells, rounds[len(rounds)-1][1])
	return "| " + strings.Join(cells, " | ") + " |\n", nil
}
