package sim

import (
	"math"
	"slices"
	"testing"
	"time"

	"peregrine/internal/testworld/matrix"
	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/sim/node"
)

// The simulation has only a model of links. So conformance/matrix checks pauses, health, gateways and leaf links.
func TestMatrixOfNetworkFaults(t *testing.T) {
	events := slices.DeleteFunc(matrix.NetworkEvents(), func(e matrix.NetworkEvent) bool {
		return e.Transport() != matrix.Direct || e.NoRedial
	})
	for _, event := range events[:seeds.Count(1, len(events))] {
		t.Run(event.Name, func(t *testing.T) {
			play(t, 0, 1, func(c *scene) {
				result := matrix.Run(newMatrixWorld(c), event.On(matrixNetwork{c}, math.MaxInt))
				c.require(len(result.Failures()) == 0, "%v", result)
				t.Log(result)
			})
		})
	}
}

// matrixNetwork implements matrix.Network.
type matrixNetwork struct{ *scene }

// others returns the node b, or all nodes except a.
func (n matrixNetwork) others(a, b int) []*node.Node {
	if b == matrix.AnyHost {
		return slices.Concat(n.nodes[:a], n.nodes[a+1:])
	}
	return n.nodes[b : b+1]
}

func (n matrixNetwork) Connections(a, b int, _ func()) (all []matrix.Connection) {
	for _, other := range n.others(a, b) {
		for _, c := range n.network.Connections(n.nodes[a], other) {
			all = append(all, c)
		}
	}
	n.require(len(all) > 0, "the hosts %d and %d have no connection", a, b)
	return all
}

func (n matrixNetwork) Break(connections []matrix.Connection, damage matrix.Damage, d time.Duration) {
	for _, connection := range connections {
		switch c := connection.(node.Connection); damage {
		case matrix.Dead:
			c.Silence(d)
			c.Reverse().Silence(d)
		case matrix.DeadOutbound:
			c.Silence(d)
		case matrix.DeadInbound:
			c.Reverse().Silence(d)
		case matrix.Reset:
			c.Reset()
		}
	}
}

func (n matrixNetwork) Cut(a, b int, d time.Duration) {
	n.network.Partition(n.nodes[a:a+1], n.others(a, b), false, d)
}

func (n matrixNetwork) DropLarge(a, b int, d time.Duration) {
	for _, other := range n.others(a, b) {
		n.network.DropLarge(n.nodes[a], other, matrix.LargePacket, d)
	}
}
