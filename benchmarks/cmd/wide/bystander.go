package main

import (
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/benchmarks/internal/rig"
	"peregrine/internal/base/machine/probe"
)

// The bystanders of -latency live in one child process, so that neither the workload's priority nor its garbage collector delays them.
// For each phase, the parent sends an order and gets a word that all are connected. Then it sends a word, and gets the outcomes.

// bystandCommand is the argument with which this program starts itself as that child.
const bystandCommand = "bystand"

const (
	pause    = time.Millisecond // between an answer and the next operation
	longWait = 2 * time.Millisecond
)

type order struct {
	Phase string
	CPUs  []int
	Posts []post
}

// A post is the place of one bystander.
type post struct {
	Kind  string
	Port  int
	Apart bool // on the idle server
}

type outcome struct {
	Figures rig.Figures
	Error   string
}

// A bystander repeats one operation during one phase.
type bystander struct {
	post
	conns              []*conn
	prepare, operation func()
	waits              []time.Duration
	longWaits          [][2]time.Time
	err                error
}

// bystand serves orders until its input ends.
func bystand() error {
	signal.Ignore(os.Interrupt) // the parent still reports
	debug.SetGCPercent(-1)
	runtime.GOMAXPROCS(len(allKinds) + 2) // a bystander keeps its processor while it waits
	in, out := gob.NewDecoder(os.Stdin), gob.NewEncoder(os.Stdout)
	err := attempt(func() {
		for {
			var o order
			check(in.Decode(&o))
			outcomes := o.serve(func() {
				check(out.Encode(true))
				check(in.Decode(new(bool)))
			})
			runtime.GC()
			check(out.Encode(outcomes))
		}
	})
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// serve runs the bystanders until phase returns.
func (o order) serve(phase func()) (outcomes []outcome) {
	check(probe.PinSelf(o.CPUs))
	var all []*bystander
	for _, p := range o.Posts {
		b := &bystander{post: p, waits: make([]time.Duration, 0, 1<<12)}
		b.err = attempt(b.connect)
		all = append(all, b)
	}
	var over atomic.Bool
	var group sync.WaitGroup
	for _, b := range all {
		if b.err == nil {
			group.Go(func() { b.err = attempt(func() { b.repeat(&over) }) })
		}
	}
	phase()
	over.Store(true)
	group.Wait()
	for _, b := range all {
		for _, c := range b.conns {
			c.Close()
		}
		b.logLongWaits(o.Phase)
		result := outcome{Figures: percentilesOf(b.waits)}
		if b.err != nil {
			result.Error = fmt.Sprintf("bystander %s in %s: %v", b.label(), o.Phase, b.err)
		}
		outcomes = append(outcomes, result)
	}
	return outcomes
}

func (p post) label() string {
	if p.Apart {
		return p.Kind + "-" + limitName
	}
	return p.Kind
}

func (b *bystander) connect() {
	k := must(rig.Select(allKinds, b.Kind))[0]
	b.prepare, b.operation = k.script(k, func(subject string) *conn {
		c := open(b.Port, k.user, subject)
		b.conns = append(b.conns, c)
		return c
	})
}

func (b *bystander) repeat(over *atomic.Bool) {
	for !over.Load() {
		if b.prepare != nil {
			b.prepare()
		}
		sleep(pause)
		began := time.Now()
		b.operation()
		b.record(began, time.Now())
	}
}

// record counts a wait, and those of the operations that were due meanwhile.
func (b *bystander) record(began, ended time.Time) {
	waited := ended.Sub(began)
	if waited > longWait {
		b.longWaits = append(b.longWaits, [2]time.Time{began, ended})
	}
	for ; waited > 0; waited -= pause {
		b.waits = append(b.waits, waited)
	}
}

// logLongWaits appends a line for each long wait to the file $STALLS: kind, phase, start and end. The times are nanoseconds of
// CLOCK_MONOTONIC, as in `perf record -k CLOCK_MONOTONIC`.
func (b *bystander) logLongWaits(phase string) {
	path := os.Getenv("STALLS")
	if path == "" {
		return
	}
	clock, now := monotonic(), time.Now()
	var text []byte
	for _, wait := range b.longWaits {
		text = fmt.Appendln(text, b.label(), phase, int64(clock-now.Sub(wait[0])), int64(clock-now.Sub(wait[1])))
	}
	file := must(os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600))
	must(file.Write(text))
	check(file.Close())
}

var percentiles = []float64{50, 75, 90, 95, 99, 99.9, 99.99, 100}

func column(percentile float64) string { return fmt.Sprint("p", percentile) }

// percentilesOf returns the number of waits, and their percentiles in microseconds.
func percentilesOf(waits []time.Duration) rig.Figures {
	figures := rig.Figures{samplesColumn: float64(len(waits))}
	if len(waits) == 0 {
		return figures
	}
	slices.Sort(waits)
	for _, p := range percentiles {
		figures[column(p)] = waits[int(float64(len(waits)-1)*p/100)].Seconds() * 1e6
	}
	return figures
}
