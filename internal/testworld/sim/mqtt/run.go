package mqtt

import (
	"slices"
	"time"

	"peregrine/internal/protocols/mqtt/broker"
	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
)

// Servers are the servers of a run, as clients and checks see them.
type Servers interface {
	// Nodes returns all machines. There may be more later.
	Nodes() []*node.Node
	// Troubled reports whether there was a reason at a time to refuse a request, or not to answer it.
	Troubled(at int64) bool
}

// A Run has the brokers and clients of a simulation.
type Run struct {
	s          *virtual.Scheduler
	world      Servers
	random     virtual.Random
	rounds     []int64 // times at which the clients act
	replicas   int
	servers    map[*node.Node]*server
	busy       int  // clients that have not finished their rounds
	paused     bool // no client connects
	connecting int
	onRefusal  []func()                    // are called when a broker finds no room
	onWill     func(*broker.Will, *server) // is called when a server publishes it
	checks     []func()
}

// calmRounds is the number of rounds after the last burst. Most of them have no fault.
const calmRounds = 6

// Start starts a broker in each process, and the clients. They act at the bursts, which the faults aim at.
func Start(s *virtual.Scheduler, world Servers, bursts []int64) *Run {
	r := &Run{s: s, world: world, random: s.Random("mqtt"), rounds: slices.Clone(bursts), servers: map[*node.Node]*server{}}
	r.replicas = min(len(world.Nodes()), 3)
	s.Spawn("brokers", func() {
		for {
			if s.Wait(time.Hour, func() bool { return slices.ContainsFunc(world.Nodes(), r.lacksBroker) }) {
				n := world.Nodes()[slices.IndexFunc(world.Nodes(), r.lacksBroker)]
				r.servers[n] = newServer(r, n)
			}
		}
	})
	r.startWills()
	r.startRetained()
	r.startQueues()
	r.startMeters()
	return r
}

func (r *Run) lacksBroker(n *node.Node) bool {
	return n.Serving() && (r.servers[n] == nil || r.servers[n].Ended())
}

// each runs a client. It calls act in each round, also in those that Drain adds.
func (r *Run) each(name string, act func(virtual.Random)) {
	r.busy++
	total := len(r.rounds) + calmRounds
	r.s.Spawn(name, func() {
		random := r.s.Random(name)
		for i := range total {
			for !r.s.Wait(time.Hour, func() bool { return i < len(r.rounds) }) {
			}
			r.s.Sleep(max(time.Duration(r.rounds[i]-r.s.Now()), 0) + random.Duration(10*time.Microsecond, 20*time.Millisecond))
			act(random)
		}
		r.busy--
	})
}

// Drain adds the calm rounds, and waits for their end. The faults must be over. Only a task may call it.
func (r *Run) Drain() {
	for i := range calmRounds {
		r.rounds = append(r.rounds, r.s.Now()+int64(i)*int64(300*time.Millisecond))
	}
	if !r.s.Wait(3*virtual.Patience, func() bool { return r.busy == 0 }) {
		r.s.Abort(virtual.Stalled, "%d MQTT clients do not finish", r.busy)
	}
}

// Verify compares what the clients have got with the promises. It may be called again after a restart. Only a task may call it.
// Afterwards no client connects until the next call, because the servers may lose all their data.
func (r *Run) Verify() {
	r.paused = false
	for _, check := range r.checks {
		check()
	}
	r.eventually(virtual.Stalled, func() string {
		if r.connecting > 0 {
			return "a client cannot connect"
		}
		return ""
	})
	r.paused = true
}

// eventually waits until problem returns "".
func (r *Run) eventually(check virtual.Check, problem func() string) {
	for end := r.s.Now() + int64(virtual.Patience); problem() != ""; r.s.Sleep(100 * time.Millisecond) {
		if r.s.Now() > end {
			r.s.Abort(check, "%s", problem())
		}
	}
}

// troubled reports whether the servers have been troubled between two times.
func (r *Run) troubled(from, to int64) bool {
	if r.replicas == 1 { // other clients need no excuse for the end or the pause of a single server
		return r.world.Nodes()[0].Impaired(from)
	}
	for at := from; at < to; at += int64(node.RecoveryTime / 2) {
		if r.world.Troubled(at) {
			return true
		}
	}
	return r.world.Troubled(to)
}
