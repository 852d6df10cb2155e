package sim

import (
	"slices"
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
)

// This file has the changes of members that an operator makes beside the faults.

// order notes a request of the operator. Leaders change then, which ends pull requests.
func (w *world) order() { w.ordered = append(w.ordered, w.s.Now()) }

func stepDown(w *world, r virtual.Random, _ *node.Node) {
	w.order()
	w.clients.StepDown(r)
}

func changeStream(w *world, r virtual.Random, _ *node.Node) {
	w.order()
	for _, n := range w.nodes {
		n.ExpectRemoval() // a server that has missed the release of its replica may get a new one
	}
	if w.hasSecondCluster() && r.Percent(50) {
		w.clients.MoveStream(r, virtual.Pick(r, node.HomeCluster, node.RemoteCluster))
	} else {
		w.clients.ChangeStream(r)
	}
}

// joinServer adds a server to the cluster, once in a run.
func joinServer(w *world, _ virtual.Random, _ *node.Node) {
	if len(w.nodes) == w.plan.Servers && w.mayLose() {
		w.s.Count("joining server")
		w.beginLoss()
		w.nodes = append(slices.Clip(w.nodes), w.network.Start(w.settings, w.options.Plants))
	}
}

// joinCluster adds a second cluster of three servers, with a round trip of up to 150 ms.
func (w *world) joinCluster(r virtual.Random) {
	if len(w.nodes) != w.plan.Servers {
		return
	}
	w.s.Count("second cluster")
	w.beginLoss()
	remote := w.settings
	remote.Remote = true
	w.network.Distance = virtual.Pick(r, 5*time.Millisecond, 30*time.Millisecond, 75*time.Millisecond)
	for range 3 {
		w.nodes = append(slices.Clip(w.nodes), w.network.Start(remote, w.options.Plants))
	}
}

func (w *world) hasSecondCluster() bool { return w.network.Distance > 0 }

// lateTime is the time after which a request without an answer has no effect any more.
const lateTime = 10 * time.Second

// removeMember is a loss in which the operator removes a replica or a server, or evacuates a server. A removed server
// returns with its disk or with an empty one.
func removeMember(w *world, r virtual.Random, n *node.Node, _ node.Backup) {
	answered, sure := false, false
	done := func(ok bool) { answered, sure = true, ok }
	w.order()
	w.pending = true
	n.Condemn()
	kind := r.IntN(3)
	if r.Percent(50) {
		n.Outage(drawEnding(r), r.Duration(time.Second, 4*time.Second))
	}
	switch {
	case kind == 0:
		w.clients.RemovePeer(r, n.Name(), done)
	case kind == 1 && len(w.nodes) > w.plan.Servers && !w.hasSecondCluster(): // each stream finds another server
		w.clients.EvacuateServer(n.Name(), done)
	default:
		kind = 2
		w.clients.RemoveServer(n.Name(), done)
	}
	w.s.Wait(virtual.Patience, func() bool { return answered })
	w.order()
	if !sure && kind != 0 {
		w.s.Sleep(lateTime)
	}
	if kind == 1 {
		w.s.After(time.Second, func() { w.clients.ReleaseServer(n.Name(), 30) })
	}
	if kind == 2 {
		w.s.Sleep(r.Duration(10*time.Millisecond, 2*time.Second))
		virtual.Pick(r, n.Wipe, func() { n.End(drawEnding(r)) })()
	}
	w.pending = false
	w.sparedUntil = max(w.sparedUntil, w.s.Now()+int64(200*time.Millisecond))
}

// planChanges lets the operator change streams during the bursts, and mostly adds a server for moves before.
func (w *world) planChanges(bursts []int64) {
	r := w.s.Random("changes")
	switch n := r.IntN(10); {
	case (n < 2 || w.options.remote) && w.plan.Servers == 3:
		w.whenWhole(func() { w.joinCluster(r) })
	case n < 8:
		w.whenWhole(func() { joinServer(w, r, nil) })
	}
	for _, at := range bursts {
		for r.Percent(55) {
			w.s.At(at+int64(r.Duration(100*time.Microsecond, 50*time.Millisecond)-10*time.Millisecond), func() { changeStream(w, r, nil) })
		}
	}
}

// whenWhole calls f as soon as each replica has its data, unless the faults end before.
func (w *world) whenWhole(f func()) {
	w.s.Spawn("operator", func() {
		for !w.healing && !w.mayLose() {
			w.s.Sleep(100 * time.Millisecond)
		}
		if !w.healing {
			f()
		}
	})
}
