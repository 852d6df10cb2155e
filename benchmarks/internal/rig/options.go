package rig

import (
	"errors"
	"flag"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"peregrine/internal/base/machine/probe"
	"peregrine/internal/commands/bench"
)

// Variant is a server binary with its settings.
type Variant struct {
	Name     string
	Binary   string
	Args     []string
	Sync     string // sync_interval; "" is the server's default
	Polls    bool
	Confined bool // in latency rows, the whole process runs on the server's CPU
}

func (v Variant) String() string { return v.Name }

// Options are the flags that both commands have.
type Options struct {
	Rounds   int
	Duration time.Duration
	Dir      string
	Names    string // of the variants, separated by commas

	// Set by Resolve.
	Variants             []Variant
	ServerCPU, ClientCPU []int

	peregrine, reference, baseline, extra string
}

// Register defines the flags. Rounds, Duration and Names hold their defaults.
func (o *Options) Register() {
	flag.IntVar(&o.Rounds, "rounds", o.Rounds, "interleaved rounds")
	flag.DurationVar(&o.Duration, "duration", o.Duration, "length of a run at a steady load")
	flag.StringVar(&o.Dir, "dir", ".", "directory on the disk to measure, for temporary data")
	flag.StringVar(&o.Names, "variants", o.Names, fmt.Sprint("all, or some of ", o.catalogue(0)))
	flag.StringVar(&o.peregrine, "peregrine", "bin/peregrine", "Peregrine binary")
	flag.StringVar(&o.reference, "reference", "bin/nats-server", "nats-server binary")
	flag.StringVar(&o.baseline, "baseline", "", "another Peregrine binary, for the variants baseline and baseline-tuned")
	flag.StringVar(&o.extra, "peregrine-args", "", "further flags for the binary of -peregrine")
}

func (o *Options) catalogue(cpu int) []Variant {
	tuned := " --pin-cpus " + strconv.Itoa(cpu) + " --busy-poll always"
	args := func(own string) []string { return strings.Fields(own + " " + o.extra) }
	return []Variant{
		{Name: "default", Binary: o.peregrine, Args: args("")},
		{Name: "tuned", Binary: o.peregrine, Args: args(tuned), Polls: true},
		{Name: "tuned-uring", Binary: o.peregrine, Args: args("--engine io_uring" + tuned), Polls: true},
		{Name: "uring", Binary: o.peregrine, Args: args("--engine io_uring")},
		{Name: "gnet", Binary: o.peregrine, Args: args("--engine gnet")},
		{Name: "unsynced", Binary: o.peregrine, Args: args(""), Sync: "2m"},
		{Name: "taskset", Binary: o.peregrine, Args: args(""), Confined: true},
		{Name: "baseline", Binary: o.baseline},
		{Name: "baseline-tuned", Binary: o.baseline, Args: strings.Fields(tuned), Polls: true},
		{Name: "nats", Binary: o.reference, Confined: true},
		{Name: "nats-fsync", Binary: o.reference, Sync: "always", Confined: true},
	}
}

// Resolve checks the parsed flags, and selects the variants and CPUs.
func (o *Options) Resolve() error {
	if flag.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q", flag.Arg(0))
	}
	if o.Rounds < 1 || o.Duration <= 0 {
		return errors.New("-rounds and -duration must be positive")
	}
	cpus, err := probe.AllowedCPUs()
	if err != nil {
		return err
	}
	o.ServerCPU = cpus[:1]
	o.ClientCPU = []int{cpus[min(1, len(cpus)-1)]}
	if o.baseline != "" && o.Names != "all" && !strings.Contains(o.Names, "baseline") {
		o.Names += ",baseline"
	}
	available := slices.DeleteFunc(o.catalogue(cpus[0]), func(v Variant) bool { return v.Binary == "" })
	o.Variants, err = Select(available, o.Names)
	return err
}

// PrintHeader begins a report with the machine and the variants.
func (o *Options) PrintHeader(title string) error {
	method := fmt.Sprintf("Rounds: %d of %v. Latency rows: server CPU %d, client CPU %d.",
		o.Rounds, o.Duration, o.ServerCPU[0], o.ClientCPU[0])
	return PrintMachine(title, o.Dir, method, o.Variants)
}

// PrintMachine is PrintHeader for a command with flags of its own. dir has the servers' data.
func PrintMachine(title, dir, method string, variants []Variant) error {
	e := bench.ReadEnvironment()
	fmt.Printf("# %s\n\n%s, %d CPUs, kernel %s, %s. %s\n\n", title, e.CPU, e.Cores, e.Kernel, probe.FileSystem(dir), method)
	PrintHead("variant", "version", "flags", "sync_interval")
	for _, v := range variants {
		out, err := exec.Command(v.Binary, "--version").Output()
		if err != nil {
			return fmt.Errorf("%s --version: %w", v.Binary, err)
		}
		version, _, _ := strings.Cut(string(out), "\n")
		PrintRow(v.Name, version, strings.Join(v.Args, " "), v.Sync)
	}
	return nil
}

// Select returns the items that a comma-separated list names, or all for "all".
func Select[T fmt.Stringer](all []T, list string) ([]T, error) {
	if list == "all" {
		return all, nil
	}
	var selected []T
	for name := range strings.SplitSeq(list, ",") {
		named := func(item T) bool { return item.String() == name }
		i := slices.IndexFunc(all, named)
		if i < 0 {
			return nil, fmt.Errorf("%q is not one of %v", name, all)
		}
		if !slices.ContainsFunc(selected, named) {
			selected = append(selected, all[i])
		}
	}
	return selected, nil
}

// Order returns the variants in the order of a round. Each round begins with the next variant.
func Order(variants []Variant, round int) []Variant {
	first := round % max(1, len(variants))
	return slices.Concat(variants[first:], variants[:first])
}
