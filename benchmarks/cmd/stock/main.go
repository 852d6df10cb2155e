// Command stock runs the stock `nats bench` against Peregrine and nats-server, and prints a Markdown report row by row.
//
// `make bench-stock ARGS=-h` lists the flags, rows and variants. The exit code is 1 if a run has failed.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"time"

	"peregrine/benchmarks/internal/rig"
	"peregrine/internal/base/machine"
)

// Columns of the report.
const (
	rate        = "msgs/s"
	serverCost  = "server CPU µs/msg"
	serverCores = "server cores"
	clientCores = "client cores"
	seconds     = "run s"
)

type options struct {
	rig.Options
	cli      string
	messages int
}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "stock:", err)
		os.Exit(1)
	}
}

func run() error {
	// The length of a run is an estimate, so it needs a margin to last five seconds.
	o := options{Options: rig.Options{Names: "default,tuned,nats,nats-fsync", Rounds: 5, Duration: 6 * time.Second}}
	o.Register()
	flag.StringVar(&o.cli, "nats", "bin/nats", "nats CLI binary")
	flag.IntVar(&o.messages, "msgs", 0, "messages in each run, instead of -duration; needs no pilot runs")
	names := flag.String("rows", "all", fmt.Sprint("all, or some of ", rows))
	flag.Parse()
	if err := o.Resolve(); err != nil {
		return err
	}
	selected, err := rig.Select(rows, *names)
	if err != nil {
		return err
	}
	version, err := exec.Command(o.cli, "--version").CombinedOutput()
	if err != nil {
		return err
	}
	if err := o.PrintHeader("nats bench " + strings.TrimSpace(string(version))); err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, machine.Terminate)
	defer stop()
	o.announce(selected)
	rig.WarnIfBusy(ctx)
	failures := 0
	for _, r := range selected {
		variants := slices.DeleteFunc(slices.Clone(o.Variants), r.excludes)
		results := o.measure(ctx, r, variants)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		report(r, variants, results)
		failures += len(results.Failures)
	}
	if failures > 0 {
		return fmt.Errorf("failed runs: %d", failures)
	}
	return nil
}

// announce tells how long the rows take.
func (o *options) announce(selected []row) {
	runs := 0
	for _, r := range selected {
		runs += len(slices.DeleteFunc(slices.Clone(o.Variants), r.excludes)) * o.Rounds
	}
	if o.messages > 0 {
		fmt.Fprintf(os.Stderr, "stock: %d runs of %d messages\n", runs, o.messages)
		return
	}
	const overhead = 2 * time.Second // to start a server, to fill its stream, and for a share of the pilot run
	fmt.Fprintf(os.Stderr, "stock: %d runs take about %v; -rows, -rounds and -duration make that shorter\n", runs,
		time.Duration(runs)*(o.Duration+overhead).Round(time.Second))
}

// measure runs all rounds of a row. nats bench takes a count and no duration, so the rate of each run sets the count of the next.
func (o *options) measure(ctx context.Context, r row, variants []rig.Variant) *rig.Results {
	results := &rig.Results{}
	counts := map[string]int{}
	next := func(v rig.Variant) (rig.Figures, error) {
		figures, err := o.once(ctx, r, v, counts[v.Name])
		if err == nil && o.messages <= 0 {
			counts[v.Name] = r.bounded(figures[rate] * o.Duration.Seconds())
		}
		return figures, err
	}
	for _, v := range variants {
		if o.messages > 0 {
			counts[v.Name] = r.bounded(float64(o.messages))
			continue
		}
		counts[v.Name] = r.pilot
		if v.Sync == "always" {
			counts[v.Name] = 500 // nats-server calls fsync for each message
		}
		if _, err := next(v); err != nil {
			results.Failures = append(results.Failures, fmt.Sprintf("%s, pilot: %v", v, err))
		}
	}
	for round := range o.Rounds {
		for _, v := range rig.Order(variants, round) {
			figures, err := next(v)
			results.Add(v.Name, figures, err)
		}
	}
	return results
}

func report(r row, variants []rig.Variant, results *rig.Results) {
	fmt.Printf("\n## %s\n\n%s.\n\n", r, r.description())
	if len(variants) == 0 {
		fmt.Println("None of the selected variants applies to this row.")
		return
	}
	columns := []string{rate, serverCost, serverCores, clientCores, "p50 µs", "p90 µs", "p99 µs", "p99.9 µs", seconds}
	rig.PrintHead(slices.Concat([]string{"variant", "runs"}, columns, []string{"client limits"})...)
	for _, v := range variants {
		rig.PrintRow(append(results.Cells(v.Name, columns), clientLimits(v, results))...)
	}
	results.PrintRatios(variants, rate, serverCost, "p50 µs", "p99 µs", "p99.9 µs")
}

// clientLimits estimates from CPU use whether the client is the bottleneck. A polling server's CPU use says nothing about its load.
func clientLimits(v rig.Variant, results *rig.Results) string {
	client, ok := results.Median(v.Name, clientCores)
	server, _ := results.Median(v.Name, serverCores)
	switch {
	case !ok:
		return "–"
	case client >= 0.85 && (v.Polls || client > server):
		return "yes"
	case client >= 0.5:
		return "partly"
	}
	return "no"
}
