package sim

import (
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
)

// These tests repeat the faults with which Jepsen made nats-server 2.12.1 lose acknowledged messages. They have all
// clients and checks of the random runs. -runs gives them more seeds.

// jepsen is focus for three and five servers with the longest sync interval.
func jepsen(t *testing.T, counted string, o Options) {
	o.Adjust = func(s *node.Settings) { s.SyncInterval = 2 * time.Second }
	focus(t, counted, o)
}

func killOne(_ *world, _ virtual.Random, n *node.Node) { n.End(node.Kill) }

func TestJepsenPowerCutOfAllServers(t *testing.T) {
	cut := func(w *world, _ virtual.Random, _ *node.Node) {
		w.s.Count("power cut of all")
		for _, n := range w.nodes {
			n.End(node.PowerCut)
		}
	}
	jepsen(t, "power cut of all", Options{faults: []fault{cut}})
}

// A paused server misses messages, and then meets a server that may have lost them.
func TestJepsenCrashBesideAPause(t *testing.T) {
	both := func(w *world, r virtual.Random, paused *node.Node) {
		d, others := r.Duration(100*time.Millisecond, 2*time.Second), w.others(paused)
		r.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
		paused.Pause(d)
		w.s.After(d, func() {
			others[0].End(node.PowerCut)
			others[1].Pause(r.Duration(time.Second, 3*time.Second))
		})
	}
	jepsen(t, "pause", Options{faults: []fault{both}})
}

func TestJepsenDamagedBlocksOfAMinority(t *testing.T) {
	damage := func(w *world, r virtual.Random, n *node.Node, backup node.Backup) {
		w.damageStream(r, n, virtual.Pick(r, node.Flipped, node.Truncated), ".blk", backup)
	}
	jepsen(t, "damaged block", Options{faults: []fault{killOne}, loss: damage})
}

func TestJepsenDamagedMetaStateOfAMinority(t *testing.T) {
	damage := func(w *world, r virtual.Random, n *node.Node, backup node.Backup) {
		w.damageStream(r, n, virtual.Pick(r, node.Flipped, node.Truncated), n.MetaFolder(), backup)
		if w.hiddenUntil > w.s.Now() {
			w.s.Count("damage of the meta state")
		}
	}
	jepsen(t, "damage of the meta state", Options{faults: []fault{killOne}, loss: damage})
}

func TestJepsenChangesOfMembersBesideKillsAndPartitions(t *testing.T) {
	jepsen(t, "removal of a server", Options{faults: []fault{killOne, isolate}, loss: removeMember, changes: true})
}

// This goes beyond Jepsen's tests.
func TestFlippedBitsInDifferentMessagesOnAllReplicas(t *testing.T) {
	focus(t, "damage on all replicas", Options{faults: []fault{killOne, isolate, stepDown}, loss: flipEverywhere,
		Adjust: func(s *node.Settings) { s.Cipher = 0 }})
}
