package sim

import (
	"math"
	"slices"
	"time"

	"peregrine/internal/testworld/sim/load"
	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
)

// world has the machines of a run. It implements load.Servers.
type world struct {
	s        *virtual.Scheduler
	plan     load.Plan
	settings node.Settings
	options  Options
	network  *node.Network
	nodes    []*node.Node
	clients  *load.Load
	dials    virtual.Random

	ordered []int64 // times of the operator's requests
	losses
	healing bool // no further fault begins

	// A replicated stream in memory outlives one end of a process, but perhaps not a second one
	// before the cluster has recovered.
	calmEnds     int   // number of ended processes at the last time without trouble
	memoryLostAt int64 // end of the last trouble with two ends
}

func newWorld(s *virtual.Scheduler, settings node.Settings, o Options) *world {
	w := &world{s: s, settings: settings, options: o, network: node.NewNetwork(s), dials: s.Random("network")}
	r := s.Random("plan")
	w.plan = load.Plan{Servers: settings.Servers, Wipes: settings.Servers > 1 && r.Percent(45)}
	w.plan.Changes = settings.Servers > 1 && s.Random("plan of changes").Percent(40)
	if o.faults != nil {
		w.plan.Wipes = o.loss != nil
		w.plan.Changes = o.changes
		w.plan.Single = o.single
	} else if r.Percent(25) {
		w.plan.Skew = node.SkewMax
	}
	w.plan.Queues, w.plan.MQTT = o.hasQueues(), o.mqtt
	for range settings.Servers {
		w.nodes = append(w.nodes, w.network.Start(settings, o.Plants))
	}
	if w.clustered() {
		w.beginLoss() // a founder may have no replica of the meta group yet
		s.Spawn("recoveries", w.followRecoveries)
	}
	return w
}

func (w *world) clustered() bool { return len(w.nodes) > 1 }

// Dial implements load.Servers.
func (w *world) Dial(index int, fragile bool) *node.Conn {
	nodes := w.nodes
	if index >= 0 {
		nodes = nodes[index : index+1]
	}
	if !w.s.Wait(virtual.Patience, func() bool { return slices.ContainsFunc(nodes, (*node.Node).Serving) }) {
		return nil
	}
	serving := slices.DeleteFunc(slices.Clone(nodes), func(n *node.Node) bool { return !n.Serving() })
	if index == load.SystemAccount {
		return virtual.Pick(w.dials, serving...).DialSystem()
	}
	return virtual.Pick(w.dials, serving...).Dial(fragile)
}

// Kept implements load.Servers. Clients do not know the server of a stream with one replica, so any
// node can void such a promise.
func (w *world) Kept(at int64, of load.Storage) bool {
	switch {
	case of.Replicas == 1:
		return !slices.ContainsFunc(w.nodes, func(n *node.Node) bool { return !n.Kept(at, of.Memory) })
	case of.Memory:
		return at > w.memoryLost()
	}
	return at > 0
}

// memoryLost returns the time up to which promises about replicated streams in memory are void.
func (w *world) memoryLost() int64 {
	if w.ends() > w.calmEnds+1 {
		return math.MaxInt64
	}
	return w.memoryLostAt
}

func (w *world) ends() (n int) {
	for _, node := range w.nodes {
		n += node.Ends()
	}
	return n
}

// followRecoveries notes each time at which the cluster has recovered.
func (w *world) followRecoveries() {
	for ; ; w.s.Sleep(100 * time.Millisecond) {
		w.rescueOffline()
		if w.ends() == w.calmEnds && !w.lacking {
			continue
		}
		whole := w.network.Whole()
		if whole {
			w.endLoss()
		} else if w.Troubled(w.s.Now()) {
			continue
		}
		if w.ends() > w.calmEnds+1 {
			w.memoryLostAt = w.s.Now()
		}
		w.calmEnds = w.ends()
	}
}

// Nodes implements mqtt.Servers.
func (w *world) Nodes() []*node.Node { return w.nodes }

// Count implements load.Servers.
func (w *world) Count() int { return len(w.nodes) }

// Remote implements load.Servers.
func (w *world) Remote(index int) bool { return w.nodes[index].Settings().Remote }

// Majority implements load.Servers.
func (w *world) Majority(since int64) (sound []int, lastFault int64) {
	for i, n := range w.nodes {
		lastFault = max(lastFault, n.LastFault())
		if !n.Impaired(since) && !w.lacks(n, since) {
			sound = append(sound, i)
		}
	}
	if 2*(len(w.nodes)-len(sound)) >= w.plan.Servers {
		return nil, lastFault
	}
	return sound, lastFault
}

// Failing implements load.Servers.
func (w *world) Failing(at int64) bool {
	return slices.ContainsFunc(w.nodes, func(n *node.Node) bool { return n.Failing(at) })
}

// Troubled implements load.Servers.
func (w *world) Troubled(at int64) bool {
	return slices.ContainsFunc(w.nodes, func(n *node.Node) bool { return n.Troubled(at) || n.Disturbed(at) }) ||
		slices.ContainsFunc(w.ordered, func(from int64) bool { return from <= at && at <= from+int64(node.RecoveryTime) })
}

// heal ends all faults, and waits until all servers are serving and have had the time to recover.
func (w *world) heal() {
	w.healing = true
	if w.clustered() && !w.lacking {
		w.beginLoss() // all replicas have to be complete
	}
	for _, n := range w.nodes {
		n.Disarm()
	}
	if rest := w.s.Excused(); rest > 0 {
		w.s.Sleep(rest)
	}
	for end := w.s.Now() + int64(virtual.Patience); w.Troubled(w.s.Now()) || w.lacking || slices.ContainsFunc(w.nodes, (*node.Node).Unwell); {
		w.s.Sleep(100 * time.Millisecond)
		if w.s.Now() > end {
			w.s.Abort(virtual.Stalled, "a server is not serving, or a replica is missing, %v after the last fault", virtual.Patience)
		}
	}
}
