package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"peregrine/internal/base/machine"
)

// Options set the duration and the load of each run.
type Options struct {
	Duration time.Duration // of the measured part
	Warmup   time.Duration // time before the measured part
	Window   int           // bytes of deliveries under way, all subscribers together
	Readers  int           // reader threads
	Patience time.Duration // time for which the server may stay silent
	Seed     uint64        // for random subjects and for the order of seats
	Scale    float64       // part of their full size at which the scenarios of real work run
}

// DefaultOptions returns the options that hold without flags.
func DefaultOptions() Options {
	return Options{
		Duration: 2 * time.Second,
		Warmup:   300 * time.Millisecond,
		Window:   16 << 20,
		Readers:  max(1, runtime.NumCPU()/4),
		Patience: defaultPatience,
		Seed:     1,
		Scale:    1,
	}
}

// runtimeForLoad configures the Go runtime for a generator whose threads spend
// most of their time in system calls: there are enough processors for all
// threads, so that none waits for another, and collections are rare.
func runtimeForLoad() {
	runtime.GOMAXPROCS(max(runtime.NumCPU(), 16))
	debug.SetGCPercent(400)
}

// run is one run of one scenario against one target. It owns the connections,
// the threads and the first error.
type run struct {
	Options
	target *Target
	values Values
	hist   *hdrhistogram.Histogram // latencies, if the scenario measures them

	metered bool     // measure also records the costs of a phase
	bounded bool     // measure also records the bound, see scaling.go
	filled  any      // the data that an earlier scenario of a shared run has left in the server
	parts   []Result // of the scenarios of a shared run
	loaded  func()   // lets the next scenario of a shared run begin; nil: none waits
	clients int      // number of calls of client

	privatePeak int64 // bytes of the server during the latest measured part

	ctx     context.Context
	cancel  context.CancelCauseFunc
	stop    atomic.Bool // publishers finish their block and end
	readers []*reader
	aside   []*reader // threads to which watch gives no connections
	probes  int       // number of subjects that were made up for probes
	dealt   int       // number of connections that watch has given to readers, in turn
	writers sync.WaitGroup

	mu    sync.Mutex
	conns []*conn
	flows []*flow
}

// runScenario runs s against t once. The error is the first cause of a failure.
func runScenario(ctx context.Context, s *Scenario, t *Target, o Options) (Result, error) {
	own := *t
	own.Patience = o.Patience
	r := &run{Options: o, target: &own, values: Values{}, metered: s.Group == groupReal, bounded: s.Main == boundName}
	r.ctx, r.cancel = context.WithCancelCause(ctx)
	defer r.close()
	for range max(1, o.Readers) {
		rd, err := newReader(r.fail)
		if err != nil {
			return Result{}, err
		}
		r.readers = append(r.readers, rd)
	}
	finished := make(chan struct{})
	var watcher sync.WaitGroup
	watcher.Go(func() { r.watchTarget(finished) })
	err := s.run(r)
	close(finished)
	watcher.Wait()
	if cause := context.Cause(r.ctx); cause != nil {
		err = cause
	}
	if err != nil {
		return Result{}, fmt.Errorf("%s on %s: %w", s.Name, t.Name, r.explain(err))
	}
	return Result{Values: r.values, hist: r.hist, parts: r.parts}, nil
}

// watchTarget makes the run fail as soon as the server's process ends. It also
// wakes the goroutines that wait inside a failed run.
func (r *run) watchTarget(finished <-chan struct{}) {
	select {
	case <-r.target.exit: // nil if the benchmark has not started the process
		r.fail(errDied)
	case <-r.ctx.Done():
	case <-finished:
		return
	}
	r.wreck()
}

// exitLag is the time between the end of a connection and the moment at which
// the end of the server's process is noticed, on a busy machine.
const exitLag = 3 * time.Second

var errDied = errors.New("the server ended during the run")

// explain adds the server's last output to err if the server has ended.
func (r *run) explain(err error) error {
	if r.target.exit == nil || errors.Is(err, context.Canceled) {
		return err
	}
	select {
	case <-r.target.exit:
	default:
		if !lost(err) {
			return err
		}
		select { // the connection's reset arrives before the exit is noticed
		case <-r.target.exit:
		case <-time.After(exitLag):
			return err
		}
	}
	if errors.Is(err, errDied) {
		return fmt.Errorf("%w: %s", errDied, r.target.why())
	}
	return fmt.Errorf("%w (%w): %s", errDied, err, r.target.why())
}

// lost reports whether err means the end of a connection.
func lost(err error) bool {
	lost := []error{errClosed, errUnreachable, io.EOF, io.ErrUnexpectedEOF, net.ErrClosed, machine.ErrReset, machine.ErrBrokenPipe}
	return slices.ContainsFunc(lost, func(e error) bool { return errors.Is(err, e) })
}

// fail ends the run with err, unless the run has failed before.
func (r *run) fail(err error) { r.cancel(err) }

// wreck wakes all goroutines that wait inside the run.
func (r *run) wreck() {
	r.stop.Store(true)
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, f := range r.flows {
		f.wreck()
	}
	for _, c := range r.conns {
		c.hangUp()
	}
}

func (r *run) close() {
	r.cancel(nil)
	r.wreck()
	r.writers.Wait()
	for _, rd := range append(r.readers, r.aside...) {
		rd.close()
	}
	for _, c := range r.conns {
		c.close()
	}
}

// dial opens a connection that is closed at the end of the run.
func (r *run) dial() (*conn, error) { return r.dialTo(r.target) }

// dialAs is like dial, with the credentials of a configured user.
func (r *run) dialAs(l login) (*conn, error) {
	t := *r.target
	t.login = l
	return r.dialTo(&t)
}

func (r *run) dialTo(t *Target) (*conn, error) {
	if err := r.ctx.Err(); err != nil {
		return nil, context.Cause(r.ctx)
	}
	c, err := dial(t)
	if err != nil {
		return nil, err
	}
	if c.raw == nil {
		c.setTimeouts(r.Patience)
	}
	r.own(c)
	return c, nil
}

// own closes c at the end of the run.
func (r *run) own(c *conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.conns = append(r.conns, c)
}

// watch gives c to a reader thread.
func (r *run) watch(c *conn, f *frames) error {
	f.c = c
	if r.target.Wire {
		f.order = orderNone
	}
	return r.deal().watch(c, f)
}

// deal picks the reader thread of the next connection.
func (r *run) deal() *reader {
	rd := r.readers[r.dealt%len(r.readers)]
	r.dealt++
	return rd
}

// readAside starts a reader thread to which watch gives no connections.
func (r *run) readAside() (*reader, error) {
	rd, err := newReader(r.fail)
	if err == nil {
		r.aside = append(r.aside, rd)
	}
	return rd, err
}

// subscriber opens a connection, subscribes and gives the connection to a
// reader thread.
func (r *run) subscriber(subs []byte, f *frames) (*conn, error) {
	c, err := r.dialFar()
	if err != nil {
		return nil, err
	}
	return c, r.listen(c, subs, f)
}

// listen subscribes c and gives it to a reader thread.
func (r *run) listen(c *conn, subs []byte, f *frames) error {
	if err := c.roundTrip(subs); err != nil {
		return fmt.Errorf("subscribe: %w", err)
	}
	return r.watch(c, f)
}

func (r *run) newFlow(window int) *flow {
	f := newFlow(uint64(max(window, 2)))
	r.mu.Lock()
	r.flows = append(r.flows, f)
	r.mu.Unlock()
	return f
}

// write starts a goroutine that owns a connection's write side.
func (r *run) write(body func() error) {
	r.writers.Go(func() {
		if err := body(); err != nil && r.ctx.Err() == nil {
			r.fail(err)
		}
	})
}

// pause sleeps for d. It returns early if the run ends.
func (r *run) pause(d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-r.ctx.Done():
		return context.Cause(r.ctx)
	}
}

// settle stops the publishers and waits until all their messages have arrived,
// so that the run can check every delivery.
func (r *run) settle(flows ...*flow) error {
	r.stop.Store(true)
	total := func() (sent, got uint64) {
		for _, f := range flows {
			got += f.got.Load()
			sent += f.sent.Load()
		}
		return
	}
	written := make(chan struct{})
	go func() {
		r.writers.Wait()
		close(written)
	}()
	_, before := total()
	patience := time.Now().Add(r.Patience)
	for {
		sent, got := total()
		select {
		case <-written:
			if got == sent {
				return nil
			}
			if got > sent {
				return fmt.Errorf("%d deliveries of %d messages due: some were repeated", got, sent)
			}
		default:
		}
		if got != before {
			before, patience = got, time.Now().Add(r.Patience)
		}
		if time.Now().After(patience) {
			return fmt.Errorf("%d of %d deliveries never came", sent-got, sent)
		}
		if err := r.pause(2 * time.Millisecond); err != nil {
			return err
		}
	}
}
