package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/benchmarks/internal/rig"
)

// A run is one workload, at one size, on one binary.
type run struct {
	setting
	name      string
	variant   rig.Variant
	n, scale  int
	limit     time.Duration // of a phase that may end early
	duration  time.Duration // of a phase at a steady load
	results   *results
	interrupt context.Context

	audience     *audience         // nil without -latency
	kinds        []*kind           // of its bystanders
	leaders      map[*kind]*server // of their replicated streams
	quietStreams int               // the bystanders' streams in the workload's account

	root     string // all files of the run
	conf     string // further configuration of all servers
	servers  []*server
	login    []nats.Option // of nc and the bystanders
	nc       *nats.Conn
	js       jetstream.JetStream // nil without JetStream
	cleanups []func()

	mu    sync.Mutex // guards conns
	conns []*nats.Conn

	ctx      context.Context // ends a while after the deadline
	deadline time.Time       // of the phase
	cut      atomic.Bool     // the deadline has ended the phase
}

const (
	setUpLimit = 15 * time.Minute
	patience   = time.Minute // for one answer
)

type failure struct{ error }

func check(err error) {
	if err != nil {
		panic(failure{err})
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func expect[T comparable](what string, got, want T) {
	if got != want {
		check(fmt.Errorf("%s: got %v, want %v", what, got, want))
	}
}

// attempt returns the error with which check has ended f.
func attempt(f func()) (err error) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case failure:
			err = p.error
		default:
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	f()
	return nil
}

func (o *options) newRun(interrupt context.Context, j job, v rig.Variant, scale int, a *audience) *run {
	r := &run{setting: j.setting, name: j.name, variant: v,
		n: j.n * scale, scale: scale, limit: o.limit, duration: o.Duration, interrupt: interrupt, audience: a}
	if a != nil {
		r.kinds = o.kinds
	}
	r.replicas = max(r.replicas, 1)
	r.allow(setUpLimit)
	return r
}

func (r *run) makeRoot(dir string) { r.root = must(filepath.Abs(must(os.MkdirTemp(dir, "wide-")))) }

// play adds the phases of the run to all, or the reason why it has failed.
func (r *run) play(j job, dir string, all *results) {
	defer r.end()
	r.results = all
	err := attempt(func() {
		r.makeRoot(dir)
		j.run(r)
	})
	switch {
	case err == nil || r.interrupt.Err() != nil:
	case errors.Is(err, errNoContainer):
		all.skip(j.name, errNoContainer)
	case errors.Is(err, errLogin):
		all.skip(j.name, errLogin)
	default:
		line := fmt.Sprintf("%s × %d on %s: %v", j.name, r.scale, r.variant, err)
		for _, s := range r.servers {
			line += fmt.Sprintf("; log of %s: %s", s.name, s.lastLines(3))
		}
		all.failures = append(all.failures, line)
	}
}

func (r *run) end() {
	for _, s := range r.servers {
		s.stop(syscall.SIGKILL)
	}
	for _, nc := range r.conns {
		nc.Close()
	}
	for _, f := range slices.Backward(r.cleanups) {
		f()
	}
	os.RemoveAll(r.root)
	clear(givenPorts)
}

// allow starts a new time limit.
func (r *run) allow(limit time.Duration) {
	r.deadline = time.Now().Add(limit)
	ctx, cancel := context.WithDeadline(r.interrupt, r.deadline.Add(patience))
	r.ctx, r.cleanups = ctx, append(r.cleanups, cancel)
	r.cut.Store(false)
}

// late reports whether the phase has to end.
func (r *run) late() bool {
	check(r.interrupt.Err())
	if time.Now().After(r.deadline) {
		r.cut.Store(true)
	}
	return r.cut.Load()
}

// measure records what work has cost. Work returns the number of its operations.
func (r *run) measure(phase string, work func() int) { r.phase(phase, r.limit, work) }

// build is measure for a phase that later phases need complete.
func (r *run) build(phase string, work func() int) {
	if r.phase(phase, setUpLimit, work) {
		check(errors.New(phase + " did not end in time"))
	}
}

func (r *run) phase(phase string, limit time.Duration, work func() int) (cut bool) {
	limited := func() int {
		r.allow(limit)
		return work()
	}
	if r.audience != nil {
		r.timeBystanders(phase, r.usualPosts(), limited)
	} else {
		r.weigh(phase, limited)
	}
	cut = r.cut.Load()
	r.allow(setUpLimit)
	return cut
}

// weigh records the CPU time and the memory that work has cost.
func (r *run) weigh(phase string, work func() int) {
	stopWatching := r.watch()
	defer stopWatching()
	cost := r.spend(work)
	stall := stopWatching()
	if cost.operations > 0 && cost.cpu > 0 {
		r.results.add(r.name+"/"+phase, r.setting, r.scale, isReference(r.variant), sample{
			micros:      cost.cpu.Seconds() * 1e6 / float64(cost.operations),
			residentMiB: float64(cost.resident) / (1 << 20), privateMiB: float64(cost.private) / (1 << 20), stall: stall})
	}
}

// spending is the cost of a phase, summed over the servers.
type spending struct {
	usage
	operations int
	wall       time.Duration
}

func (r *run) spend(work func() int) (cost spending) {
	before := map[*exec.Cmd]time.Duration{} // a server that the phase starts has no entry
	for _, s := range r.servers {
		s.resetPeak()
		before[s.cmd] = s.usage().cpu
	}
	cost.wall = timed(func() { cost.operations = work() })
	for _, s := range r.servers {
		now := s.usage()
		cost.cpu += now.cpu - before[s.cmd]
		cost.resident += now.resident
		cost.private += now.private
	}
	return cost
}

// watch starts two bystanders, so that two loops and two shards are likely to have one each.
func (r *run) watch() (stop func() (stall time.Duration)) {
	var group sync.WaitGroup
	var stalls [2]time.Duration
	quit, streams := make(chan struct{}), r.js != nil
	for i := range stalls {
		if r.bare || len(r.servers) == 0 || !r.servers[0].running() {
			break
		}
		nc := r.connect(r.servers[0], r.login...)
		group.Go(func() {
			defer nc.Close()
			for {
				select {
				case <-quit:
					return
				case <-time.After(50 * time.Millisecond):
				}
				stalls[i] = max(stalls[i], timed(func() { nc.FlushTimeout(patience) }))
				if streams {
					stalls[i] = max(stalls[i], timed(func() { nc.Request(nth("bystander.", i), nil, patience) }))
				}
			}
		})
	}
	return sync.OnceValue(func() time.Duration {
		close(quit)
		group.Wait()
		return slices.Max(stalls[:])
	})
}

func (r *run) dial(url string, options ...nats.Option) *nats.Conn {
	return must(nats.Connect(url, append([]nats.Option{nats.NoReconnect(), nats.Timeout(patience),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})}, options...)...))
}

// connect returns a connection that the run closes.
func (r *run) connect(s *server, options ...nats.Option) *nats.Conn {
	return r.keep(r.dial(s.url(), options...))
}

func (r *run) keep(nc *nats.Conn) *nats.Conn {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.conns = append(r.conns, nc)
	return nc
}

// each calls f up to n times, at least once, and returns how often.
func (r *run) each(n int, f func(i int)) int {
	for i := range n {
		if i > 0 && r.late() {
			return i
		}
		f(i)
	}
	return n
}

// parallel is each with several goroutines.
func (r *run) parallel(n, workers int, f func(i int)) int {
	var next, done atomic.Int64
	var group sync.WaitGroup
	errs := make([]error, workers)
	for w := range workers {
		group.Go(func() {
			errs[w] = attempt(func() {
				for i := int(next.Add(1)) - 1; i < n && (i == 0 || !r.late()); i = int(next.Add(1)) - 1 {
					f(i)
					done.Add(1)
				}
			})
		})
	}
	group.Wait()
	check(cmp.Or(errs...))
	return int(done.Load())
}

// await polls until test holds, with a pause that grows to a tenth of the time waited.
func (r *run) await(what string, test func() bool) { r.poll(what, 200*time.Microsecond, test) }

// awaitSlowly is await for a test that costs the server something.
func (r *run) awaitSlowly(what string, test func() bool) { r.poll(what, 20*time.Millisecond, test) }

func (r *run) poll(what string, pause time.Duration, test func() bool) {
	for began := time.Now(); !test(); time.Sleep(max(pause, time.Since(began)/10)) {
		if r.ctx.Err() != nil {
			check(errors.New("timeout: " + what))
		}
	}
}

func timed(f func()) time.Duration {
	began := time.Now()
	f()
	return time.Since(began)
}

func flush(conns ...*nats.Conn) {
	for _, nc := range conns {
		check(nc.FlushTimeout(patience))
	}
}

func nth(prefix string, i int) string { return prefix + strconv.Itoa(i) }

// scatter visits the numbers below n once each, out of order.
func scatter(i, n int) int { return int(int64(i) * 1_234_577 % int64(n)) }

// lines joins n lines of a configuration, with # standing for the line's number.
func lines(n int, line string) string {
	var b strings.Builder
	for i := range n {
		b.WriteString(strings.ReplaceAll(line, "#", strconv.Itoa(i)) + "\n")
	}
	return b.String()
}

// corpus is text like JSON, which compresses to about half.
var corpus = sync.OnceValue(func() (b []byte) {
	for random := rand.New(rand.NewPCG(1, 2)); len(b) < 4<<20; {
		b = fmt.Appendf(b, `{"id":"%x","price":%d,"state":"shipped"}`, random.Uint64(), random.IntN(1e5))
	}
	return b
})

func body(i, size int) []byte { return corpus()[scatter(i, len(corpus())-size):][:size] }
