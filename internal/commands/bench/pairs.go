package bench

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strconv"
	"time"

	"peregrine/internal/base/machine/probe"
)

// Bench describes a set of measurements: the servers, the number of pairs and
// the duration.
type Bench struct {
	A, B    Command // without B.Path only A is measured
	URL     *Target // a running server in place of A
	Pairs   int
	Ceiling bool // also measure the relay
	// WaitQuiet is the longest time to spend, for each pair, on waiting for a machine
	// without other load and on repeating the pair because the host has disturbed it.
	WaitQuiet time.Duration
	Dir       string // for streams; empty: the system's folder for temporary files
	SmallDisk string // a folder on a file system of 64 MiB; empty: the benchmark mounts one
	Options   Options
	Progress  func(string)

	kept string // a folder that lasts for all runs of a scenario; see backedUp.prepare
}

// Compare runs s on fresh servers of A and B in turn, pair by pair. The servers of
// the two seats never exist at the same time.
func (b *Bench) Compare(ctx context.Context, s *Scenario) (c Comparison) {
	c.Scenario = s
	defer func() {
		if errors.Is(c.Err, ErrSkipped) {
			c.Skipped, c.Err = c.Err.Error(), nil
		}
	}()
	if c.Err = b.feasible(s); c.Err != nil {
		return c
	}
	if s.ownOnly() && !b.B.Peregrine {
		alone := *b
		alone.B = Command{}
		b = &alone
	}
	if s.Group == groupBackup {
		keeping := *b
		if keeping.kept, c.Err = os.MkdirTemp(b.Dir, "bench-*"); c.Err != nil {
			return c
		}
		defer os.RemoveAll(keeping.kept)
		b = &keeping
	}
	if b.Ceiling && s.Wire {
		c.Err = b.aroundCeilings(ctx, &c)
	} else {
		c.Err = b.runPairs(ctx, &c)
	}
	return c
}

// aroundCeilings measures the relay before the pairs, on one thread and on one
// per core. After the pairs it measures the better of the two again.
func (b *Bench) aroundCeilings(ctx context.Context, c *Comparison) error {
	threads := 1
	if _, err := b.ceiling(ctx, c, threads); err != nil {
		return err
	}
	more, err := b.ceiling(ctx, c, runtime.NumCPU())
	if err != nil {
		return err
	}
	if more {
		threads = runtime.NumCPU()
	}
	if err := b.runPairs(ctx, c); err != nil {
		return err
	}
	_, err = b.ceiling(ctx, c, threads)
	return err
}

func (b *Bench) runPairs(ctx context.Context, c *Comparison) error {
	c.BFirst = b.order(c.Scenario.Name)
	for pair := range c.BFirst {
		runs, dropped, err := b.calmPair(ctx, func() ([]Result, error) { return b.runPair(ctx, c, pair) })
		if c.Dropped += dropped; err != nil {
			return err
		}
		c.A, c.B = append(c.A, runs[0]), append(c.B, runs[1:]...)
	}
	return nil
}

// runPair runs the scenario once on each server. The results have the order of the seats.
func (b *Bench) runPair(ctx context.Context, c *Comparison, pair int) ([]Result, error) {
	seats := b.seats()
	runs := make([]Result, len(seats))
	for i := range seats {
		seat := i
		if c.BFirst[pair] {
			seat = len(seats) - 1 - i
		}
		b.Progress(fmt.Sprintf("%s  pair %d/%d  %s", c.Scenario.Name, pair+1, b.Pairs, seats[seat].Name))
		before, _ := probe.ReadMachine()
		res, err := b.once(ctx, c.Scenario, seats[seat])
		if err != nil {
			return nil, err
		}
		if after, err := probe.ReadMachine(); err == nil {
			res.Values[stolenPct] = after.StolenSince(before)
		}
		runs[seat] = res
	}
	return runs, nil
}

// order returns for each pair whether B begins. Each seat begins half of the
// pairs, in a random order from the seed, so an advantage of the first or the
// second run, or a periodic disturbance, affects both seats alike.
func (b *Bench) order(scenario string) []bool {
	name := fnv.New64a()
	name.Write([]byte(scenario))
	rng := rand.New(rand.NewPCG(b.Options.Seed, name.Sum64()))
	first := make([]bool, b.Pairs)
	odd := rng.IntN(2) // the seat that begins one more pair if their number is odd
	for i := range first {
		first[i] = (i+odd)%2 == 1
	}
	rng.Shuffle(len(first), func(i, j int) { first[i], first[j] = first[j], first[i] })
	return first
}

func (b *Bench) seats() []Command {
	switch {
	case b.URL != nil:
		return []Command{{Name: b.URL.Name}}
	case b.B.Path == "":
		return []Command{b.A}
	}
	return []Command{b.A, b.B}
}

// feasible returns an error if this set-up cannot run s.
func (b *Bench) feasible(s *Scenario) error {
	switch {
	case s.Loops > runtime.NumCPU():
		return fmt.Errorf("%w: %d loops want %d cores, this machine has %d", ErrSkipped, s.Loops, s.Loops, runtime.NumCPU())
	case s.ownOnly() && (b.URL != nil || !b.A.Peregrine), s.Group == groupQueues && b.URL != nil:
		return fmt.Errorf("%w: the scenario starts a server with options that only Peregrine has", ErrSkipped)
	case b.URL == nil, s.runsAsGuest() && b.URL.jetStream:
		return nil
	case s.runsAsGuest():
		return fmt.Errorf("%w: the server of --url has no JetStream", ErrSkipped)
	case s.Loops > 0 || s.TLS || s.Web != webNothing || s.Linked != nil || s.Leafs || s.Config != "" || s.Sync != syncNothing || s.Group == groupReal || s.Group == groupEveryday,
		s.Group == groupEdges:
		return fmt.Errorf("%w: the scenario decides how the server is started, and --url names one that runs already", ErrSkipped)
	case s.Process && b.URL.PID == 0:
		return ErrNeedsProcess
	}
	return nil
}

// once runs s on a fresh server, or on the running one from Bench.URL.
func (b *Bench) once(ctx context.Context, s *Scenario, c Command) (Result, error) {
	o := b.Options
	o.Duration = max(o.Duration, s.AtLeast)
	if s.Group == groupReal || s.Group == groupEveryday || s.Group == groupEdges {
		o.Duration = max(b.Options.Duration, o.shortened(s.AtLeast))
	}
	if s.Group == groupReal {
		o.Patience *= realPatience
	}
	if s.parts != nil && s.sharing.waitOnly {
		return b.overlap(ctx, s.parts, c)
	}
	if b.URL != nil && s.runsAsGuest() {
		return runAsGuest(ctx, s, b.URL, o)
	}
	if b.URL != nil {
		return runScenario(ctx, s, b.URL, o)
	}
	if s.Group == groupHTTPAuth {
		return onceHTTPAuth(ctx, s, c, o)
	}
	if s.Group == groupQueues || s.Group == groupEveryday {
		return b.onceQueues(ctx, s, c, o)
	}
	if s.Group == groupEdges {
		return b.onceEdges(ctx, s, c, o)
	}
	if s.Group == groupBackup {
		return b.onceBackup(ctx, s, c, o)
	}
	if s.Group == groupCores {
		return b.onceScaling(ctx, s, c, o)
	}
	if s.Group == groupMQTT {
		return b.onceMQTT(ctx, s, c, o)
	}
	if s.Group == groupReplicated || s.Group == groupFailover {
		return b.onceReplicated(ctx, s, c, o)
	}
	if s.Loops > 0 {
		c = c.withLoops(s.Loops)
	}
	if s.memoryLimit > 0 && !c.Peregrine {
		c.Env = append(slices.Clip(c.Env), fmt.Sprint("GOMEMLIMIT=", s.memoryLimit))
	}
	var place placement
	if s.pinned {
		var err error
		if place, err = placeApart(c.CPUs); err != nil {
			return Result{}, err
		}
		c = place.pin(c)
	}
	var extra []string
	var certs *certificates
	if s.TLS {
		var err error
		if certs, err = newCertificates(); err != nil {
			return Result{}, err
		}
		defer os.RemoveAll(certs.dir)
		extra = certs.args()
	}
	config, webPort := s.Config, 0
	if s.Web != webNothing {
		var err error
		if webPort, err = freePort(); err != nil {
			return Result{}, err
		}
		config += s.Web.config(webPort)
	}
	routePort := 0
	if s.Linked != nil {
		var err error
		if routePort, err = freePort(); err != nil {
			return Result{}, err
		}
		config += s.Linked.config(routePort, 0)
	}
	leafPort := 0
	if s.Leafs {
		var err error
		if leafPort, err = freePort(); err != nil {
			return Result{}, err
		}
		config += fmt.Sprintf("leafnodes { listen: \"%s\" }\n", webAddress(leafPort))
	}
	if config != "" {
		path, err := writeConfig(config)
		if err != nil {
			return Result{}, err
		}
		defer os.Remove(path)
		extra = append(extra, "-c", path)
	}
	st := &store{}
	if s.Sync != syncNothing {
		var err error
		if st, err = b.storage(s, c); err != nil {
			return Result{}, err
		}
		defer st.remove()
		extra = append(extra, st.args...)
	}
	if s.before != nil {
		if err := c.prepare(ctx, s, o, extra); err != nil {
			return Result{}, err
		}
	}
	other := c
	c, pages := c.watchTurns()
	p, err := c.start(ctx, extra...)
	if err != nil {
		if s.TLS && ctx.Err() == nil {
			err = fmt.Errorf("%w: %s does not start with TLS yet: %w", ErrSkipped, c.Name, err)
		}
		return Result{}, err
	}
	defer func() { p.stop() }()
	p.Dir, p.data = st.dir, st.data
	if s.pinned && c.Peregrine { // after the start, because a server inherits the generator's CPUs
		defer probe.PinSelf(place.allowed)
		if err := probe.PinSelf([]int{place.clients}); err != nil {
			return Result{}, err
		}
	}
	if s.Leafs {
		p.leafs = webAddress(leafPort)
		if err := p.awaitReady(ctx, p.leafs); err != nil {
			return Result{}, err
		}
	}
	if s.Linked != nil {
		p.routes = webAddress(routePort)
		if err := p.awaitReady(ctx, p.routes); err != nil {
			return Result{}, err
		}
	}
	if s.Linked != nil && s.Linked.late {
		p.join = func(ctx context.Context, extra ...string) (*process, error) {
			return s.Linked.startFar(ctx, other, routePort, extra...)
		}
	} else if s.Linked != nil {
		far, err := s.Linked.startFar(ctx, other, routePort)
		if err != nil {
			return Result{}, err
		}
		defer far.stop()
		p.far = &far.Target
	}
	if certs != nil {
		p.TLS = certs.client
	}
	if webPort > 0 {
		p.web = webAddress(webPort)
		if err := p.awaitReady(ctx, p.web); err != nil {
			return Result{}, err
		}
	}
	res, err := runScenario(ctx, s, &p.Target, o)
	if err == nil {
		turnTimes(ctx, pages, res.Values)
		res.note = st.note + place.note
	}
	if err != nil || s.again == nil {
		return res, err
	}
	next, err := s.again(ctx, p, func() (*process, error) { return c.start(ctx, extra...) }, res.Values)
	if next != nil {
		p = next
	}
	return res, err
}

// prepare runs s.before on a server of its own, and stops that server.
func (c Command) prepare(ctx context.Context, s *Scenario, o Options, args []string) error {
	p, err := c.start(ctx, args...)
	if err != nil {
		return err
	}
	defer p.stop()
	_, err = runScenario(ctx, &Scenario{Name: s.Name, run: s.before}, &p.Target, o)
	return err
}

// withLoops limits the server to n cores: Peregrine by its flag --loops,
// nats-server by GOMAXPROCS.
func (c Command) withLoops(n int) Command {
	if c.Peregrine {
		c.Args = append(append([]string(nil), c.Args...), "--loops", strconv.Itoa(n))
		return c
	}
	c.Env = append(append([]string(nil), c.Env...), "GOMAXPROCS="+strconv.Itoa(n))
	return c
}

// ceiling runs s against the relay, which is another process of this program,
// with the given number of threads. It keeps the best of all such runs, because
// disturbances only lower a figure.
func (b *Bench) ceiling(ctx context.Context, c *Comparison, threads int) (better bool, err error) {
	self, err := os.Executable()
	if err != nil {
		return false, err
	}
	b.Progress(c.Scenario.Name + "  ceiling")
	relay := Command{Name: "relay", Path: self, Lead: []string{"bench", relayVerb},
		Args: []string{"-threads", strconv.Itoa(threads)}, CPUs: b.A.CPUs}
	v, err := b.ceilingOnce(ctx, c.Scenario, relay)
	if err == nil && v["msgs_per_s"] > c.Ceiling["msgs_per_s"] {
		c.Ceiling, better = v, true
	}
	return better, err
}

func (b *Bench) ceilingOnce(ctx context.Context, s *Scenario, relay Command) (Values, error) {
	p, err := relay.start(ctx)
	if err != nil {
		return nil, err
	}
	defer p.stop()
	p.Wire = true
	o := b.Options
	o.Duration = min(o.Duration, 300*time.Millisecond)
	o.Warmup = min(o.Warmup, 150*time.Millisecond)
	res, err := runScenario(ctx, s, &p.Target, o)
	return res.Values, err
}
