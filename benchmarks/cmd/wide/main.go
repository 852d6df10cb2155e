package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"time"

	"peregrine/benchmarks/internal/rig"
)

// options are the flags.
type options struct {
	peregrine, reference string
	dir, svg             string
	rounds               int
	scales               []int
	only                 *regexp.Regexp
	limit                time.Duration
	hugeMiB              int
}

var everything = regexp.MustCompile("")

func main() {
	if len(os.Args) == 3 && os.Args[1] == bareCommand {
		serveBare(os.Args[2])
	}
	o := options{scales: []int{1}, only: everything}
	flag.StringVar(&o.peregrine, "peregrine", "bin/peregrine", "Peregrine binary")
	flag.StringVar(&o.reference, "reference", "bin/nats-server", "nats-server binary")
	flag.StringVar(&o.dir, "dir", ".", "directory on the disk to measure, for temporary data")
	flag.StringVar(&o.svg, "svg", "", "file for the chart")
	flag.IntVar(&o.rounds, "rounds", 3, "runs of each workload; the least CPU time of each phase counts")
	flag.DurationVar(&o.limit, "limit", 5*time.Second, "time after which a phase ends early, if later phases allow that")
	flag.IntVar(&o.hugeMiB, "huge", 4096, "MiB in the stream of the workload huge")
	flag.Func("scale", "`factors` for the sizes, separated by commas (default 1)", o.setScales)
	flag.Func("only", "regular `expression` for the whole names of workloads", func(text string) (err error) {
		o.only, err = regexp.Compile("^(" + text + ")$")
		return err
	})
	list := flag.Bool("list", false, "describe the workloads")
	flag.Parse()
	if *list {
		for _, w := range o.workloads() {
			fmt.Printf("%-22s n=%-7d %s\n", w.name, w.n, w.about)
		}
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := o.compare(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "wide:", err)
		os.Exit(1)
	}
}

func (o *options) setScales(list string) error {
	o.scales = nil
	for text := range strings.SplitSeq(list, ",") {
		scale, err := strconv.Atoi(text)
		if err != nil || scale < 1 {
			return fmt.Errorf("%q is no positive number", text)
		}
		o.scales = append(o.scales, scale)
	}
	return nil
}

// compare runs the selected workloads and reports. After an interrupt, it reports what it has.
func (o *options) compare(ctx context.Context) error {
	switch {
	case runtime.GOOS != "linux":
		return errors.New("this command needs Linux")
	case flag.NArg() > 0:
		return fmt.Errorf("unexpected argument %q", flag.Arg(0))
	case o.rounds < 1 || o.limit <= 0 || o.hugeMiB < 1:
		return errors.New("-rounds, -limit and -huge must be positive")
	case len(o.workloads()) == 0:
		return errors.New("-only selects no workload")
	}
	seats := []rig.Variant{{Name: peregrineName, Binary: o.peregrine}, {Name: referenceName, Binary: o.reference}}
	if err := rig.PrintMachine("Everyday operations", o.dir, fmt.Sprintf("Rounds: %d.", o.rounds), seats); err != nil {
		return err
	}
	rig.WarnIfBusy(ctx)
	var all results
	for round := range o.rounds { // outermost, so that a busy minute affects only one run of a phase
		for _, w := range o.workloads() {
			for _, scale := range w.scales(o.scales) {
				for _, seat := range rig.Order(seats, round) {
					if ctx.Err() == nil {
						fmt.Fprintf(os.Stderr, "round %d: %s × %d on %s\n", round+1, w.name, scale, seat)
						o.play(ctx, w, seat, scale, &all)
					}
				}
			}
		}
	}
	all.print(os.Stdout)
	err := ctx.Err()
	if len(all.failures) > 0 {
		err = fmt.Errorf("%d runs have failed", len(all.failures))
	}
	if o.svg != "" {
		err = errors.Join(err, os.WriteFile(o.svg, chart(all.sorted()), 0o644))
	}
	return err
}
