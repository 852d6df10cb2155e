package bench

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"peregrine/internal/base/machine/probe"
)

// The set "scaling" runs each load with 1, 2, 4 … cores, up to those of the machine. A small machine cannot show where a large one
// stops. So a further run starts as many loops and shards as a large machine has, and compares their busy times: no number of cores
// makes a server faster than its busiest loop or shard.

const (
	groupCores = "many cores"
	// boundCores is the number of loops and shards in a run for a bound.
	boundCores = 64
	boundName  = "bound" // of the metric, and the end of the scenario's name
	boundNote  = "a bound from elapsed busy time, not a measured speed-up; it leaves out the log, the acceptor, locks and memory traffic"
)

// scalingLoad is one kind of work. Its scenario has neither a name nor a group.
type scalingLoad struct {
	name string
	Scenario
}

var scalingLoads = []scalingLoad{
	{"pairs", Scenario{Title: "256 pairs", Doc: "Each publisher sends 128 B to a subscriber of its own.",
		run: shape{groups: 256, pubs: 1, subs: 1, payload: 128}.run}},
	{"routes", Scenario{Title: "256 pairs across a route", Doc: "The subscribers are on a second server.", Linked: &linked{},
		run: shape{groups: 256, pubs: 1, subs: 1, payload: 128}.run}},
	{"fan-out", Scenario{Title: "1 → 256 fan-out", Doc: "Each subscriber receives all messages of 128 B.",
		run: shape{groups: 1, pubs: 1, subs: 256, payload: 128}.run}},
	{"connects", Scenario{Title: "connection storm", Main: "conns_per_s", Doc: "128 clients at a time connect, subscribe and leave.",
		run: storm{dialers: 128}.run}},
	{"streams-mixed", Scenario{Title: "256 publishers to 128 streams", Sync: syncDefaults,
		Doc: "Each message of 128 B goes to a random stream.",
		run: crowd{streams: 128, publishers: 256, burst: 32, payload: 128, mixed: true}.run}},
	{"streams-large", Scenario{Title: "64 streams, 256 KiB", Sync: syncDefaults, Doc: "Each stream has one synchronous publisher.",
		run: crowd{streams: 64, publishers: 64, burst: 1, payload: 256 << 10}.run}},
	{"one-stream", Scenario{Title: "one stream, 128 consumers", Sync: syncDefaults,
		Doc: "Each consumer pulls and acknowledges all messages. The figures count deliveries.",
		run: crowd{streams: 1, publishers: 8, consumers: 128, burst: 16, payload: 128}.run}},
	{"kv-gets", Scenario{Title: "gets from one bucket", Sync: syncDefaults, Doc: "256 clients read one random key at a time.",
		run: crowdOfReaders{readers: 256, keys: 1000}.run}},
	{"replicated", Scenario{Title: "64 streams with three replicas", Sync: syncDefaults, replicas: true,
		Doc: "Each stream has a publisher and a consumer. The clients use all three servers.",
		run: crowd{streams: 64, publishers: 64, consumers: 1, burst: 32, payload: 128}.run}},
}

// scalingScenarios returns the scenarios for a machine with so many cores.
func scalingScenarios(machine int) (all []*Scenario) {
	for _, load := range scalingLoads {
		add := func(suffix, title string) *Scenario {
			s := load.Scenario
			s.Name = scalingName(load.name, suffix)
			s.Title = s.Title + ", " + title
			s.Group = groupCores
			s.AtLeast = 2 * time.Second
			s.Main = cmp.Or(s.Main, "msgs_per_s")
			all = append(all, &s)
			return &s
		}
		for n := 1; n < 2*machine; n *= 2 {
			cores := min(n, machine)
			add(strconv.Itoa(cores), fmt.Sprint("cores for the servers: ", cores)).Loops = cores
		}
		if machine < boundCores {
			add(boundName, fmt.Sprintf("bound with %d loops and shards", boundCores)).Main = boundName
		}
	}
	return all
}

func scalingName(load, suffix string) string { return "scaling-" + load + "-" + suffix }

// onceScaling runs s on fresh servers, which share the scenario's cores.
func (b *Bench) onceScaling(ctx context.Context, s *Scenario, c Command, o Options) (res Result, err error) {
	o.Patience = max(o.Patience, clusterPatience)
	if s.Main == boundName {
		c.Env = append(slices.Clip(c.Env), fmt.Sprint("GOMAXPROCS=", boundCores))
		c.Args = append(slices.Clip(c.Args), "--busy-poll", "0")
		defer func() { res.note = boundNote }()
	} else if c, err = c.withCores(s.Loops); err != nil {
		return res, err
	}
	if s.replicas {
		return b.onceReplicated(ctx, s, c, o)
	}
	var args []string
	if s.Sync != syncNothing {
		st, err := b.storage(s, c)
		if err != nil {
			return res, err
		}
		defer st.remove()
		args = st.args
	}
	routePort := 0
	if s.Linked != nil {
		if routePort, err = freePort(); err != nil {
			return res, err
		}
		path, err := writeConfig(s.Linked.config(routePort, 0))
		if err != nil {
			return res, err
		}
		defer os.Remove(path)
		args = []string{"-c", path}
	}
	near, page := c.watchTurns()
	p, err := near.start(ctx, args...)
	if err != nil {
		return res, err
	}
	defer p.stop()
	p.pages = []string{page}
	if s.Linked != nil {
		if err := p.awaitReady(ctx, webAddress(routePort)); err != nil {
			return res, err
		}
		other, page := c.watchTurns()
		far, err := s.Linked.startFar(ctx, other, routePort)
		if err != nil {
			return res, err
		}
		defer far.stop()
		p.far = &far.Target
		p.pages = append(p.pages, page)
	}
	return runScenario(ctx, s, &p.Target, o)
}

// withCores pins the server to the first n of its CPUs. On a system that cannot do that, it sets GOMAXPROCS.
func (c Command) withCores(n int) (Command, error) {
	if len(c.CPUs) == 0 {
		c.CPUs, _ = probe.AllowedCPUs()
	}
	switch {
	case len(c.CPUs) == 0:
		c.Env = append(slices.Clip(c.Env), fmt.Sprint("GOMAXPROCS=", n))
	case len(c.CPUs) < n:
		return c, fmt.Errorf("%w: the servers may use only %d of this machine's %d cores", ErrSkipped, len(c.CPUs), runtime.NumCPU())
	default:
		c.CPUs = c.CPUs[:n]
	}
	return c, nil
}

// busyTimes has the seconds for which each loop and shard of a server has worked, by the name of their metric.
type busyTimes map[string]float64

// measureBound is across, and also records the bound of the server with the busiest loop or shard.
func (r *run) measureBound(work func() error, flows ...*flow) (span, error) {
	before, err := r.busyTimes()
	if err != nil {
		return span{}, err
	}
	seen, err := r.across(work, flows...)
	if err != nil {
		return seen, err
	}
	after, err := r.busyTimes()
	if err == nil {
		r.values[boundName], err = boundOf(before, after)
	}
	return seen, err
}

// boundOf divides the busy time of a server by that of its busiest loop or shard. Of several servers, the busiest of these decides.
func boundOf(before, after []busyTimes) (bound float64, err error) {
	most := 0.0
	for i := range after {
		sum, busiest := 0.0, 0.0
		for name, seconds := range after[i] {
			seconds -= before[i][name]
			sum, busiest = sum+seconds, max(busiest, seconds)
		}
		if busiest > most {
			most, bound = busiest, sum/busiest
		}
	}
	if most == 0 {
		return 0, errors.New("the server's metrics show no busy time")
	}
	return bound, nil
}

// busyTimes reads the metrics of all servers.
func (r *run) busyTimes() (all []busyTimes, err error) {
	client := http.Client{Timeout: r.Patience}
	for _, address := range r.target.pages {
		request, err := http.NewRequestWithContext(r.ctx, http.MethodGet, "http://"+address+"/metrics", nil)
		if err != nil {
			return nil, err
		}
		answer, err := client.Do(request)
		if err != nil {
			return nil, err
		}
		times, err := parseBusyTimes(answer.Body)
		answer.Body.Close()
		if err != nil {
			return nil, fmt.Errorf("metrics of %s: %w", address, err)
		}
		all = append(all, times)
	}
	return all, nil
}

func parseBusyTimes(metrics io.Reader) (busyTimes, error) {
	times := busyTimes{}
	lines := bufio.NewScanner(metrics)
	for lines.Scan() {
		line := lines.Text()
		if !strings.HasPrefix(line, "peregrine_loop_busy_seconds_total") && !strings.HasPrefix(line, "peregrine_shard_busy_seconds_total") {
			continue
		}
		blank := strings.LastIndexByte(line, ' ')
		seconds, err := strconv.ParseFloat(line[blank+1:], 64)
		if err != nil {
			return nil, err
		}
		times[line[:blank]] = seconds
	}
	return times, lines.Err()
}
