package main

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
)

// A metric is what a row of the README compares.
type metric struct{ key, title string }

var (
	rate     = metric{"msgs_per_s", "msg/s"} // the only one for which more is better
	latency  = metric{"lat_p50_us", "p50, µs"}
	failover = metric{"failover_s", "seconds"}
	memory   = metric{"own_kib_per_conn", "KiB"}
	cpuTime  = metric{key: "cpu_us_per_msg"}
)

// A headline is a row of the README. A figure of 0 was not measured.
type headline struct {
	text                   string
	metric                 metric
	own, reference, synced float64
	cpuRatio               float64
}

func (h headline) String() string {
	own := rounded(h.own)
	worse := h.own > h.reference
	if h.metric == rate {
		worse = h.own < h.reference
	}
	if worse {
		own = "**" + own + "**"
	}
	var synced, cpu string
	if h.synced > 0 {
		synced = rounded(h.synced) + " "
	}
	if h.cpuRatio > 0 {
		cpu = formatRatio(h.cpuRatio, false) + " "
	}
	return fmt.Sprintf("| %s | %s | %s | %s | %s| %s|\n", h.text, h.metric.title, own, rounded(h.reference), synced, cpu)
}

// scenarioRows come from `peregrine bench`. tools/bench-readme runs these scenarios.
var scenarioRows = []struct {
	text, scenario string
	metric         metric
	waitsForFsync  bool
}{
	{"core messages with long subjects, `traceparent`, replies, a queue group and permissions", "traffic-all", rate, false},
	{"core messages of 4 KiB", "traffic-4k", rate, false},
	{"publish to a stream, 1,000 in flight", "js-async", rate, true},
	{"the same with three replicas", "replicated-async", rate, true},
	{"ten synchronous publishers", "js-sync10", rate, true},
	{"pull and acknowledge", "js-pull", rate, false},
	{"the same with three replicas", "replicated-pull", rate, true},
	{"key-value get, one at a time", "js-kv", latency, false},
	{"from a leader's crash to the next acknowledgement", "replicated-kill", failover, false},
	{"private memory for an idle connection", "idle1k", memory, false},
}

// headlineTable returns the README's table from the reports of `make bench-readme` in dir.
func headlineTable(dir string) (string, error) {
	defaults, errDefaults := readReport(filepath.Join(dir, "defaults.json"))
	synced, errSynced := readReport(filepath.Join(dir, "fsync.json"))
	if err := errors.Join(errDefaults, errSynced); err != nil {
		return "", err
	}
	var table strings.Builder
	table.WriteString("| workload | metric | Peregrine | nats-server | nats-server with fsync | server CPU |\n|---|---|--:|--:|--:|--:|\n")
	for _, r := range scenarioRows {
		s, err := defaults.scenario(r.scenario, r.metric)
		if err != nil {
			return "", err
		}
		h := headline{text: r.text, metric: r.metric, own: median(s.A[r.metric.key]), reference: median(s.B[r.metric.key])}
		h.cpuRatio = s.Ratio[cpuTime.key].Median
		if r.waitsForFsync {
			if s, err = synced.scenario(r.scenario, r.metric); err != nil {
				return "", err
			}
			h.synced = median(s.B[r.metric.key])
		}
		table.WriteString(h.String())
	}
	slow, errSlow := slowDiskRow(filepath.Join(dir, "slowdisk.md"))
	pinned, errPinned := pinnedRow(filepath.Join(dir, "tail.md"))
	if err := errors.Join(errSlow, errPinned); err != nil {
		return "", err
	}
	return table.String() + slow + pinned + "\n" + defaults.origin(), nil
}

func slowDiskRow(path string) (string, error) {
	const text = "ten synchronous publishers, three replicas, disks with 1 ms writes"
	writeMillis, err := readRow(path, "a bare write with fsync, in ms", 1, 2, 3)
	if errors.Is(err, fs.ErrNotExist) {
		return "| " + text + " | not measured | | | | |\n", nil
	}
	writes, errWrites := readRow(path, "ten synchronous publishers", 1, 2, 3)
	if err := errors.Join(err, errWrites); err != nil {
		return "", err
	}
	micros := func(variant int) float64 { return 1000 * writeMillis[variant] * writes[variant] }
	return headline{text: text, metric: latency, own: micros(0), reference: micros(1), synced: micros(2)}.String(), nil
}

func pinnedRow(path string) (string, error) {
	const p50Column, cpuColumn = 2, 9
	own, errOwn := readRow(path, "tuned", p50Column, cpuColumn)
	reference, errReference := readRow(path, "nats", p50Column, cpuColumn)
	if err := errors.Join(errOwn, errReference); err != nil {
		return "", err
	}
	const text = "paced requests, with Peregrine [pinned and polling](docs/tuning.md#polling)"
	return headline{text: text, metric: latency, own: own[0], reference: reference[0], cpuRatio: own[1] / reference[1]}.String(), nil
}
