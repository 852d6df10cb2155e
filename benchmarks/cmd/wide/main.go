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
	"slices"
	"strconv"
	"strings"
	"time"

	"peregrine/benchmarks/internal/rig"
	"peregrine/internal/base/machine"
)

// options are the flags.
type options struct {
	rig.Options
	svg     string
	scales  []int
	only    *regexp.Regexp
	limit   time.Duration
	hugeMiB int

	latency        bool
	limitRounds    int
	kinds          []*kind
	replicas       int
	chosenVariants bool // -variants is given
}

var everything = regexp.MustCompile("")

func main() {
	if len(os.Args) == 3 && os.Args[1] == bareCommand {
		serveBare(os.Args[2])
	}
	command := compareByFlags
	if len(os.Args) == 2 && os.Args[1] == bystandCommand {
		command = bystand
	}
	if err := command(); err != nil {
		fmt.Fprintln(os.Stderr, "wide:", err)
		os.Exit(1)
	}
}

func compareByFlags() error {
	o := options{scales: []int{1}, only: everything, kinds: []*kind{coreKind, streamKind}}
	o.Options = rig.Options{Rounds: 3, Duration: 2 * time.Second, Names: "default,tuned,nats"}
	o.Register()
	flag.StringVar(&o.svg, "svg", "", "file for the chart")
	flag.BoolVar(&o.latency, "latency", false,
		"compare the latency of bystanders instead of CPU time; without -variants, only the workloads paced-* have the variant tuned")
	flag.IntVar(&o.limitRounds, "apart", 3, "with -latency: at most so many rounds also time the bystanders on a second, idle server")
	flag.IntVar(&o.replicas, "replicas", 1, "with -latency: servers and replicas of all streams, 1 or 3")
	flag.Func("bystanders", fmt.Sprint("with -latency: all, or some `kinds` of ", allKinds, " (default core,stream)"),
		func(list string) (err error) {
			o.kinds, err = rig.Select(allKinds, list)
			return err
		})
	flag.DurationVar(&o.limit, "limit", 5*time.Second, "time after which a phase ends early, if later phases allow that")
	flag.IntVar(&o.hugeMiB, "huge", 4096, "MiB in the stream of the workload huge")
	flag.Func("scale", "`factors` for the sizes, separated by commas (default 1)", o.setScales)
	flag.Func("only", "regular `expression` for the whole names of workloads", func(text string) (err error) {
		o.only, err = regexp.Compile("^(" + text + ")$")
		return err
	})
	list := flag.Bool("list", false, "describe the workloads")
	flag.Parse()
	flag.Visit(func(f *flag.Flag) { o.chosenVariants = o.chosenVariants || f.Name == "variants" })
	if *list {
		for _, w := range o.workloads() {
			fmt.Printf("%-22s n=%-7d %s\n", w.name, w.n, w.about)
		}
		return nil
	}
	if err := o.validate(); err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, machine.Terminate)
	defer stop()
	return attempt(func() { o.compare(ctx) })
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

func (o *options) validate() error {
	if runtime.GOOS != "linux" {
		return errors.New("this command needs Linux")
	}
	if err := o.Resolve(); err != nil {
		return err
	}
	switch {
	case o.limit <= 0 || o.hugeMiB < 1:
		return errors.New("-limit and -huge must be positive")
	case o.replicas != 1 && o.replicas != 3:
		return errors.New("-replicas must be 1 or 3")
	case !o.latency && (o.chosenVariants || o.replicas != 1 || len(o.Variants) != 3):
		return errors.New("-variants, -baseline and -replicas need -latency")
	case len(o.workloads()) == 0:
		return errors.New("-only selects no workload")
	case slices.ContainsFunc(o.Variants, func(v rig.Variant) bool { return v.Confined && !isReference(v) }):
		return errors.New("all variants get the same CPUs: start this command under taskset instead")
	case o.replicas > 1 && o.chosenVariants && slices.ContainsFunc(o.Variants, polls):
		return errors.New("three tuned servers would poll on one CPU")
	}
	if !o.latency {
		o.Variants = slices.DeleteFunc(o.Variants, polls)
		o.Variants[0].Name = peregrineName
	}
	return nil
}

func isReference(v rig.Variant) bool { return strings.HasPrefix(v.Name, natsName) }

// variants returns the servers that run a workload.
func (o *options) variants(j job) []rig.Variant {
	if o.chosenVariants || j.tuned {
		return o.Variants
	}
	return slices.DeleteFunc(slices.Clone(o.Variants), polls)
}

// compare runs the selected workloads and reports. After an interrupt, it reports what it has.
func (o *options) compare(ctx context.Context) {
	title := "Everyday operations"
	if o.latency {
		title = "Latency of a bystander"
	}
	check(rig.PrintMachine(title, o.Dir, fmt.Sprintf("Rounds: %d.", o.Rounds), o.Variants))
	rig.WarnIfBusy(ctx)
	var a *audience
	if o.latency {
		a = newAudience()
		defer a.end()
		if !a.priorities {
			fmt.Fprintln(os.Stderr, "warning:", noPriorities)
			fmt.Print("\n", noPriorities, "\n")
		}
		if slices.ContainsFunc(o.workloads(), func(j job) bool { return o.hasLimit(j, 0) }) {
			o.startApart(ctx, a)
		}
	}
	var all results
	for round := range o.Rounds { // outermost, so that a busy minute affects only one run of a phase
		for _, j := range o.workloads() {
			o.playRound(ctx, j, round, a, &all)
		}
	}
	drawing := all.latencies.chart
	if o.latency {
		all.latencies.print(os.Stdout)
	} else {
		all.print(os.Stdout)
		drawing = func() []byte { return chart(all.sorted()) }
	}
	all.printProblems(os.Stdout)
	if o.svg != "" {
		check(os.WriteFile(o.svg, drawing(), 0o644))
	}
	if len(all.failures) > 0 {
		check(fmt.Errorf("%d runs have failed", len(all.failures)))
	}
	check(ctx.Err())
}

// hasLimit reports whether a round also runs a workload on the first variant, with the bystanders on the idle server.
func (o *options) hasLimit(j job, round int) bool {
	return o.latency && round < o.limitRounds && !j.tuned && !isReference(o.Variants[0])
}

// playRound runs a workload once for each scale and variant.
func (o *options) playRound(ctx context.Context, j job, round int, a *audience, all *results) {
	variants := o.variants(j)
	if a != nil {
		a.seat(variants)
	}
	if o.hasLimit(j, round) { // in a run of its own, because further bystanders would change the figures of the others
		limit := variants[0]
		limit.Name = limitName
		variants = append(slices.Clone(variants), limit)
	}
	for _, scale := range j.scales(o.scales) {
		for _, v := range rig.Order(variants, round) {
			if ctx.Err() != nil || all.skipped[j.name] != nil {
				return
			}
			fmt.Fprintf(os.Stderr, "round %d: %s × %d on %s\n", round+1, j.name, scale, v)
			o.newRun(ctx, j, v, scale, a).play(j, o.Dir, all)
		}
	}
}
