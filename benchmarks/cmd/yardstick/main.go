// Command yardstick measures two servers in the simplest possible way. It is a check of the
// real benchmark and shares no code with it. It measures the time of a fixed amount of work
// from beginning to end, and the CPU time that the server used from its start to its end.
// There are two kinds of clients: either one thread reads for all subscribers, as in the
// benchmark and in clients built on an event loop, or each subscriber has a goroutine, and
// requests use the official Go client.
//
//	yardstick -a PATH -b PATH [-pairs N] [-seconds S] [-clients thread|goroutines] [-window BYTES] [-scenario NAMES] [-report FILE]
//
// As in the benchmark, a publisher waits while too many bytes are on their way to subscribers.
// With -window 0 it never waits. This measures how a server slows a publisher down; with only
// two cores, the result has little meaning.
//
// With -report, it prints the differences between its ratios and those in a report of the real
// benchmark.
package main

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"

	"peregrine/internal/commands/bench"
)

// work is one measurement. do handles n messages and returns the time they took
// in seconds, and the median latency in seconds if the measurement has one.
type work struct {
	name string
	do   func(addr string, n int, m model) (outcome, error)
	// figures to compare with the report: its metric, and how to read it here.
	metric string
	read   func(outcome, cpuSeconds) float64
	first  int // number of messages of the trial run that determines the size of the real runs
}

// model tells how clients use threads, and how many bytes may be on their way to
// subscribers.
type model struct {
	threads string
	window  int64
}

func (m model) bound() string {
	if m.window <= 0 {
		return "no bound on deliveries under way"
	}
	return fmt.Sprintf("at most %d KiB of deliveries under way", m.window>>10)
}

const (
	oneThread  = "thread"     // one thread reads for all subscribers, sends requests and answers them
	goroutines = "goroutines" // one goroutine per connection; requests use the official Go client
)

type outcome struct {
	messages int
	seconds  float64
	median   float64
}

type cpuSeconds float64

func rate(o outcome, _ cpuSeconds) float64      { return float64(o.messages) / o.seconds }
func cpuMicros(o outcome, c cpuSeconds) float64 { return float64(c) * 1e6 / float64(o.messages) }
func medianMicros(o outcome, _ cpuSeconds) float64 {
	return o.median * 1e6
}

var works = []work{
	{"pub16", traffic{pubs: 1, payload: 16}.do, "cpu_us_per_msg", cpuMicros, 500_000},
	{"1to1-16", traffic{pubs: 1, subs: 1, payload: 16}.do, "msgs_per_s", rate, 500_000},
	{"1to1-16", traffic{pubs: 1, subs: 1, payload: 16}.do, "cpu_us_per_msg", cpuMicros, 500_000},
	{"fan8-128", traffic{pubs: 1, subs: 8, payload: 128}.do, "msgs_per_s", rate, 200_000},
	{"fan8-128", traffic{pubs: 1, subs: 8, payload: 128}.do, "cpu_us_per_msg", cpuMicros, 200_000},
	{"2to10-1k", traffic{pubs: 2, subs: 10, payload: 1024}.do, "msgs_per_s", rate, 40_000},
	{"1to1-16k", traffic{pubs: 1, subs: 1, payload: 16 << 10}.do, "msgs_per_s", rate, 10_000},
	{"1to1-256k", traffic{pubs: 1, subs: 1, payload: 256 << 10}.do, "msgs_per_s", rate, 500},
	{"rr1-64", requests, "cpu_us_per_msg", cpuMicros, 3000},
	{"rr1-64", requests, "lat_p50_us", medianMicros, 3000},
}

func main() {
	a := flag.String("a", "", "`path` of the server in seat A")
	b := flag.String("b", "", "`path` of the server in seat B")
	pairs := flag.Int("pairs", 5, "runs in each seat, interleaved")
	seconds := flag.Float64("seconds", 1, "how long a run should take")
	clients := flag.String("clients", oneThread, "`how` clients use threads: thread or goroutines")
	window := flag.Int64("window", 16<<20, "`bytes` of deliveries under way; 0: no bound")
	names := flag.String("scenario", "", "`names` separated by commas; empty: all")
	reportFile := flag.String("report", "", "`file` of a report to compare the ratios with")
	flag.Parse()
	if err := measure(*a, *b, *pairs, *seconds, model{*clients, *window}, *names, *reportFile); err != nil {
		fmt.Fprintln(os.Stderr, "yardstick:", err)
		os.Exit(1)
	}
}

func measure(a, b string, pairs int, seconds float64, m model, names, reportFile string) error {
	if m.threads != oneThread && m.threads != goroutines {
		return fmt.Errorf("-clients %q: want %s or %s", m.threads, oneThread, goroutines)
	}
	var report *bench.Report
	if reportFile != "" {
		var err error
		if report, err = bench.LoadReport(reportFile); err != nil {
			return err
		}
	}
	fmt.Printf("%d pairs of about %.3g s, clients: %s, %s\n\n", pairs, seconds, m.threads, m.bound())
	fmt.Printf("| %-9s | %-14s | %12s | %12s | %7s | %-11s | %-15s | %7s |\n", "scenario", "figure", "A", "B", "ratio", "spread", "the benchmark's", "apart")
	fmt.Println("|---|---|--:|--:|--:|---|--:|--:|")
	for _, w := range works {
		if names != "" && !slices.Contains(strings.Split(names, ","), w.name) {
			continue
		}
		as, bs, err := w.pairs(a, b, pairs, seconds, m)
		if err != nil {
			return fmt.Errorf("%s: %w", w.name, err)
		}
		var ratios []float64
		for i := range as {
			ratios = append(ratios, as[i]/bs[i])
		}
		ratio := median(ratios)
		theirs, apart := w.against(report, ratio)
		fmt.Printf("| %-9s | %-14s | %12.3f | %12.3f | %5.2f × | %-11s | %-15s | %7s |\n", w.name, w.metric, median(as), median(bs), ratio,
			fmt.Sprintf("%.2f–%.2f", slices.Min(ratios), slices.Max(ratios)), theirs, apart)
	}
	fmt.Printf("\nother processes used %.2f cores meanwhile, %.2f at most in a run\n", median(others), slices.Max(append(others, 0)))
	return nil
}

// against returns the ratio in the report and the difference between it and
// ratio.
func (w work) against(report *bench.Report, ratio float64) (theirs, apart string) {
	if report == nil {
		return "", ""
	}
	for _, s := range report.Scenarios {
		if q, ok := s.Ratio[w.metric]; ok && s.Name == w.name {
			return fmt.Sprintf("%.2f ×", q.Median), fmt.Sprintf("%+.0f %%", 100*(ratio/q.Median-1))
		}
	}
	return "not there", ""
}

// pairs returns the figures of all runs, separately for each server.
func (w work) pairs(a, b string, pairs int, seconds float64, m model) (as, bs []float64, err error) {
	var sizes [2]int
	for i, path := range []string{a, b} {
		sizes[i] = w.first
		for range 2 { // the first run consists mostly of the start, so its estimate is bad
			o, _, err := w.once(path, sizes[i], m)
			if err != nil {
				return nil, nil, err
			}
			sizes[i] = max(w.first, int(float64(sizes[i])*seconds/o.seconds))
		}
	}
	for range pairs {
		for i, path := range []string{a, b} {
			o, cpu, err := w.once(path, sizes[i], m)
			if err != nil {
				return nil, nil, err
			}
			if i == 0 {
				as = append(as, w.read(o, cpu))
			} else {
				bs = append(bs, w.read(o, cpu))
			}
		}
	}
	return as, bs, nil
}

func median(v []float64) float64 {
	v = slices.Sorted(slices.Values(v))
	if len(v) == 0 {
		return 0
	}
	return (v[(len(v)-1)/2] + v[len(v)/2]) / 2
}
