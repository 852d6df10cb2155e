package sim

import (
	"fmt"
	"io"
	"runtime"
	"sync/atomic"
	"time"

	"peregrine/internal/testworld/sim/edges"
	"peregrine/internal/testworld/sim/load"
	"peregrine/internal/testworld/sim/mqtt"
	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/scarce"
	"peregrine/internal/testworld/sim/virtual"
)

// Options select a run.
type Options struct {
	Seed uint64
	// Servers is the size of the cluster. 0 and 1 run one server without a cluster.
	Servers int
	// Trace, if set, receives a line for each message, call of the disk, fault and log entry.
	Trace io.Writer
	// Digest asks for Result.Digest.
	Digest bool
	// Adjust, if set, changes the settings that the seed has chosen.
	Adjust func(*node.Settings)
	// Plants are faults that the checks must find.
	Plants node.Plants
	// StepLimit, if set, returns the real time after which a step counts as endless. The watchdog
	// calls it on its own goroutine. The default is two minutes.
	StepLimit func() time.Duration

	faults   []fault // if set, the run has only these
	queues   bool    // the run has the workloads of load.Plan.Queues; otherwise every seventh seed has them
	mqtt     bool    // the run has the clients of package mqtt instead of all others
	edges    bool    // the run is one of package edges, and Servers is the size of its hub
	scarce   bool    // the run is one of package scarce
	direct   bool    // small messages and entries are written to their blocks at once
	backup   bool    // the servers back up to a place with faults
	kept     bool    // only queues selects those workloads
	remote   bool    // with changes: a second cluster joins
	single   bool    // with changes and without loss: streams begin with one replica
	changes  bool    // with faults: an operator scales and moves streams
	majority bool    // with loss: most disks are wiped at the end
	loss     loss    // with faults: the way in which disks lose data; nil: they do not
}

// hasQueues reports whether the run has the workloads of load.Plan.Queues.
func (o *Options) hasQueues() bool {
	return o.queues || (o.faults == nil && !o.kept && !o.mqtt && o.Seed%7 == 6)
}

// A Result describes a run.
type Result struct {
	Failure  *virtual.Failure // nil: all checks have passed
	Settings node.Settings
	Digest   uint64         // hash of all messages, log entries, calls of the disk and files
	Counts   map[string]int // how often each kind of fault and work has happened
	Elapsed  time.Duration  // virtual time
}

// Run runs a simulation. If a step never ends, its goroutine stays behind.
func Run(o Options) Result {
	s := virtual.New(o.Seed)
	s.Trace = o.Trace
	s.Hashing = o.Digest
	settings := node.Draw(s.Random("settings"), max(o.Servers, 1))
	if settings.Servers > 1 {
		settings.BalanceDelay = virtual.Pick(s.Random("balance"), 0, 0, time.Second)
		settings.CreditDivisor = virtual.Pick[int64](s.Random("credit"), 1, 1, 64)
	}
	if (o.hasQueues() && settings.Servers == 1) || o.mqtt || o.edges { // their checks need every promise
		settings.SyncInterval = 0
	}
	if !o.scarce { // the log paces its writes only on a slow disk
		settings.WriteTime = virtual.Pick(s.Random("volume"), 0, 0, time.Millisecond)
	}
	if o.direct {
		settings.WriteDirectly(virtual.Pick(s.Random("direct"), 1, 300, 2000))
	}
	if o.backup {
		settings.Repository = node.NewRepository(s)
	}
	if o.Adjust != nil {
		o.Adjust(&settings)
	}
	done := make(chan *virtual.Failure, 1)
	course := func() { newWorld(s, settings, o).run() }
	if o.edges {
		course = func() { edges.Run(s, settings) }
	}
	if o.scarce {
		course = func() { scarce.Run(s, settings, o.Plants) }
	}
	go func() { done <- s.Run(course) }()
	failure, ended := watch(&s.Progress, done, o.StepLimit)
	if !ended {
		return Result{Failure: failure, Settings: settings}
	}
	return Result{failure, settings, s.Digest(), s.Counts, virtual.Elapsed(s.Now())}
}

// watch waits for the end of a run, or for a step that does not end. It counts ticks, so that a
// suspended process is not taken for an endless step.
func watch(p *virtual.Progress, done <-chan *virtual.Failure, limit func() time.Duration) (_ *virtual.Failure, ended bool) {
	const every = 50 * time.Millisecond
	if limit == nil {
		limit = func() time.Duration { return 2 * time.Minute }
	}
	tick := time.NewTicker(every)
	defer tick.Stop()
	for steps, stuck := uint64(0), time.Duration(0); stuck <= limit(); stuck += every {
		select {
		case failure := <-done:
			return failure, true
		case <-tick.C:
		}
		if now := p.Steps.Load(); now != steps {
			steps = now
			stuck = 0
		}
	}
	stacks := make([]byte, 1<<20)
	stacks = stacks[:runtime.Stack(stacks, true)]
	return &virtual.Failure{Check: virtual.Endless, Text: fmt.Sprintf("%s, in step %d\n%s", nameOf(&p.Name), p.Steps.Load(), stacks)}, false
}

func nameOf(name *atomic.Pointer[string]) string {
	if p := name.Load(); p != nil {
		return *p
	}
	return "the scheduler"
}

// run is the course of a run.
func (w *world) run() {
	clients := load.Start(w.s, w, w.plan)
	w.clients = clients
	drain, verify := clients.Drain, clients.Verify
	if w.plan.MQTT {
		devices := mqtt.Start(w.s, w, clients.Bursts())
		drain, verify = devices.Drain, devices.Verify
	}
	w.watchRepository()
	w.injectFaults(clients.Bursts())
	w.heal()
	drain()
	verify()
	w.awaitBackup()
	if !w.clustered() || w.s.Random("rest").Percent(25) { // the other runs replay more of the log
		w.rest()
	}
	for _, n := range w.nodes {
		n.CheckReservations()
	}
	for _, n := range w.nodes {
		n.End(node.PowerCut)
	}
	w.heal()
	verify()
	r := w.s.Random("majority")
	lost := w.options.majority || (w.plan.Wipes && w.options.faults == nil && len(w.nodes) == w.plan.Servers && r.Percent(20))
	if lost && w.loseMajority(r) {
		verify()
	}
	for _, n := range w.nodes {
		n.ShutDown()
	}
}
