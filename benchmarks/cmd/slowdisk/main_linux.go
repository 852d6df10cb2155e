package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"peregrine/benchmarks/internal/rig"
	"peregrine/internal/base/machine"
)

// These are the roles of the program's child processes, in the environment variable roleVariable.
const (
	roleVariable = "SLOWDISK_ROLE"
	roleMeasure  = "measure" // runs in a mount namespace of its own
	roleDevice   = "device"
)

type options struct {
	rig.Options
	delay    time.Duration
	replicas []replicas
	rows     []row
}

// replicas is the number of servers, and of the replicas of each stream.
type replicas int

func (r replicas) String() string { return fmt.Sprint(int(r)) }

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, machine.Terminate)
	defer stop()
	var err error
	switch os.Getenv(roleVariable) {
	case roleDevice:
		err = serveDevice(os.Args[1])
	case roleMeasure:
		err = run(ctx)
	default:
		err = runWithOwnMounts(ctx)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "slowdisk:", err)
		os.Exit(1)
	}
}

// self returns a command that runs this program in a role.
func self(role string, args ...string) *exec.Cmd {
	cmd := exec.Command("/proc/self/exe", args...)
	cmd.Env = append(os.Environ(), roleVariable+"="+role)
	cmd.Stderr = os.Stderr
	return cmd
}

// runWithOwnMounts runs the measurement in a mount namespace, so that no mount outlasts it.
func runWithOwnMounts(ctx context.Context) error {
	if _, err := parse(); err != nil {
		return err
	}
	cmd := self(roleMeasure, os.Args[1:]...)
	cmd.Stdout = os.Stdout
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("%s: %w", needs, err)
	}
	defer context.AfterFunc(ctx, func() { cmd.Process.Signal(os.Interrupt) })()
	return cmd.Wait()
}

func parse() (*options, error) {
	o := &options{Options: rig.Options{Rounds: 1, Duration: time.Second}}
	o.Register()
	variants := flag.Lookup("variants")
	variants.DefValue = "default,nats,nats-fsync"
	variants.Value.Set(variants.DefValue)
	flag.DurationVar(&o.delay, "delay", time.Millisecond, "time of each write of the mock disk")
	sizes := flag.String("replicas", "all", "all, 1 or 3")
	names := flag.String("rows", "all", fmt.Sprint("all, or some of ", rows))
	flag.Parse()
	if o.delay <= 0 {
		return nil, errors.New("-delay must be positive")
	}
	var sizesErr, rowsErr error
	o.replicas, sizesErr = rig.Select([]replicas{1, 3}, *sizes)
	o.rows, rowsErr = rig.Select(rows, *names)
	return o, errors.Join(sizesErr, rowsErr, o.Resolve())
}

func run(ctx context.Context) (err error) {
	o, err := parse()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp(o.Dir, "slowdisk")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if dir, err = filepath.Abs(dir); err != nil {
		return err
	}
	if err := o.PrintHeader(fmt.Sprint("Writes in a row, on a disk whose writes take ", o.delay)); err != nil {
		return err
	}
	var failures []string
	for _, n := range o.replicas {
		results := &rig.Results{}
		for round := range o.Rounds {
			for _, v := range rig.Order(o.Variants, round) {
				figures, err := o.measure(ctx, dir, v, int(n))
				if ctx.Err() != nil {
					return context.Cause(ctx)
				}
				results.Add(v.Name, figures, err)
			}
		}
		o.report(n, results)
		failures = append(failures, results.Failures...)
	}
	if len(failures) > 0 {
		return fmt.Errorf("failed runs: %s", strings.Join(failures, "; "))
	}
	return nil
}

// measure runs all rows on new disks and servers.
func (o *options) measure(ctx context.Context, dir string, v rig.Variant, count int) (figures rig.Figures, err error) {
	var disks []*disk
	for i := range count {
		d, mountErr := mountDisk(filepath.Join(dir, fmt.Sprint("n", i)), o.delay) // the store of that server
		if mountErr != nil {
			return nil, fmt.Errorf("%s: %w", needs, mountErr)
		}
		defer func() { err = errors.Join(err, d.unmount()) }()
		disks = append(disks, d)
	}
	write, err := disks[0].timeOfWrite()
	if err != nil {
		return nil, err
	}
	servers, err := v.Start(ctx, dir, count, nil)
	if err != nil {
		return nil, err
	}
	defer servers.Kill()
	figures = rig.Figures{oneWrite: write.Seconds() * 1000}
	for _, r := range o.rows {
		times, err := r.run(ctx, servers, write, o.Duration)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", r, err)
		}
		figures[r.title] = float64(median(times)) / float64(write)
	}
	return figures, nil
}

// oneWrite is the title of the unit of all other figures.
const oneWrite = "a bare write with fsync, in ms"

func median(times []time.Duration) time.Duration {
	slices.Sort(times)
	return times[len(times)/2]
}

func (o *options) report(n replicas, results *rig.Results) {
	fmt.Printf("\n## Replicas: %v\n\n", n)
	head := []string{"latency at p50, in bare writes"}
	for _, v := range o.Variants {
		head = append(head, v.Name)
	}
	rig.PrintHead(head...)
	titles := []string{oneWrite}
	for _, r := range o.rows {
		titles = append(titles, r.title)
	}
	for _, title := range titles {
		cells := []string{title}
		for _, v := range o.Variants {
			if value, ok := results.Median(v.Name, title); ok {
				cells = append(cells, fmt.Sprintf("%.2f", value))
			} else {
				cells = append(cells, "failed")
			}
		}
		rig.PrintRow(cells...)
	}
}
