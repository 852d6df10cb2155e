// Command tail measures tail latency at fixed rates, from the intended send time. It prints a Markdown report and writes an SVG plot.
//
// `make bench-tail ARGS=-h` lists the flags, rows and variants. The exit code is 1 if a run has failed.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"peregrine/benchmarks/internal/rig"
	"peregrine/internal/base/machine"
	"peregrine/internal/base/machine/probe"
)

// row is one measured load.
type row struct {
	name    string
	rate    int  // operations per second
	publish bool // awaited publishes to a file-backed stream, instead of core requests
	beside  background
}

func (r row) String() string { return r.name }

var rows = []row{
	{name: "bucket-request", rate: 2000, beside: bucket},
	{name: "bucket-publish", rate: 700, publish: true, beside: bucket},
	{name: "subjects-request", rate: 2000, beside: manySubjects},
	{name: "request", rate: 2000},
	{name: "publish", rate: 700, publish: true},
}

// The controls take their turns in each round, like the servers.
const (
	echoControl  = "bare echo"
	fsyncControl = "bare fsync"
)

type options struct {
	rig.Options
	keys, writeRate int
	warmup          time.Duration
	controls        bool
	allCPUs         []int
	keep            string // holds the filled data directories
}

func main() {
	command := run
	if len(os.Args) > 1 && os.Args[1] == "echo" {
		command = serveEcho
	}
	if err := command(); err != nil {
		fmt.Fprintln(os.Stderr, "tail:", err)
		os.Exit(1)
	}
}

func run() error {
	o := options{Options: rig.Options{Rounds: 3, Duration: 150 * time.Second}}
	o.Register()
	flag.IntVar(&o.keys, "keys", 1_000_000, "keys of the bucket, and subjects of the large stream")
	flag.IntVar(&o.writeRate, "write-rate", 1000, "background writes per second")
	flag.DurationVar(&o.warmup, "warmup", time.Second, "unmeasured load before each run")
	flag.BoolVar(&o.controls, "controls", true, "also measure a bare loopback echo, or a bare write with fsync")
	flag.StringVar(&o.keep, "keep", "", "directory that keeps the filled data for later calls with the same binary paths")
	names := flag.String("rows", "bucket-request,bucket-publish", fmt.Sprint("all, or some of ", rows))
	rates := flag.String("rates", "", "operations per second, separated by commas (default: 2000 requests, 700 publishes)")
	svg := flag.String("svg", "", "file for the plot")
	flag.Parse()
	if err := o.Resolve(); err != nil {
		return err
	}
	if o.keys < 1 || o.writeRate < 1 {
		return errors.New("-keys and -write-rate must be positive")
	}
	selected, err := selectRows(*names, *rates)
	if err != nil {
		return err
	}
	if o.allCPUs, err = probe.AllowedCPUs(); err != nil {
		return err
	}
	if o.Dir, err = os.MkdirTemp(o.Dir, "tail-"); err != nil {
		return err
	}
	defer os.RemoveAll(o.Dir)
	if o.keep == "" {
		o.keep = o.Dir
	}
	return o.measureAll(selected, *svg)
}

func selectRows(names, rates string) ([]row, error) {
	named, err := rig.Select(rows, names)
	if err != nil || rates == "" {
		return named, err
	}
	var selected []row
	for text := range strings.SplitSeq(rates, ",") {
		rate, err := strconv.Atoi(text)
		if err != nil || rate < 1 || rate > 1_000_000 {
			return nil, fmt.Errorf("-rates: %q is not a number from 1 to 1000000", text)
		}
		for _, r := range named {
			r.rate = rate
			selected = append(selected, r)
		}
	}
	return selected, nil
}

func (o *options) measureAll(selected []row, svg string) error {
	// Three goroutines block in system calls. None of them may have to wait for the runtime to retake another one's processor.
	runtime.GOMAXPROCS(4)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, machine.Terminate)
	defer stop()
	if err := o.PrintHeader("Tail latency"); err != nil {
		return err
	}
	rig.WarnIfBusy(ctx)
	var reports []*report
	failures := 0
	for _, r := range selected {
		report := o.newReport(r)
		for round := range o.Rounds {
			for _, v := range rig.Order(report.variants, round) {
				samples, err := o.once(ctx, r, v)
				if ctx.Err() != nil {
					return context.Cause(ctx)
				}
				report.add(v.Name, round, samples, err)
			}
		}
		report.print()
		failures += len(report.results.Failures)
		reports = append(reports, report)
		if svg != "" {
			if err := os.WriteFile(svg, plot(reports), 0o644); err != nil {
				return err
			}
		}
	}
	if failures > 0 {
		return fmt.Errorf("failed runs: %d", failures)
	}
	return nil
}

func (o *options) newReport(r row) *report {
	operation := "core requests"
	control := echoControl
	if r.publish {
		operation = "awaited publishes"
		control = fsyncControl
	}
	p := &report{
		name: r.name, load: fmt.Sprintf("%d %s/s", r.rate, operation), setting: "without other load",
		variants: slices.Clone(o.Variants), pooled: map[string][]time.Duration{}, spikes: map[string][]spike{},
	}
	if r.beside != (background{}) {
		p.setting = fmt.Sprintf("beside "+r.beside.description+" with %d writes/s", o.keys, o.writeRate)
	}
	if o.controls {
		p.variants = append(p.variants, rig.Variant{Name: control})
	}
	return p
}

func isControl(v rig.Variant) bool { return v.Binary == "" }
