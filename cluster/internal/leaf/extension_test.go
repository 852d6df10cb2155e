package leaf

import (
	"testing"

	"peregrine/cluster/internal/link"
	"peregrine/internal/seams/peers"
)

// incompleteCluster is a cluster of three of which one is absent.
type incompleteCluster struct {
	link.Cluster
	link.LaneRoutes
}

func (incompleteCluster) CountServers() peers.ServerCount {
	return peers.ServerCount{Configured: 3, Routed: 2}
}

func TestHubWaitsForItsRoutes(t *testing.T) {
	n := &Nodes{registry: link.NewRegistry()}
	n.registry.SetCluster(incompleteCluster{})
	if !n.expectsRoutes() {
		t.Error("the hub does not wait")
	}
}
