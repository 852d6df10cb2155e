package leaf

import (
	"testing"
	"time"

	"peregrine/cluster/internal/link"
	"peregrine/internal/seams/peers"
)

// loneServer is a cluster of three of which two are absent.
type loneServer struct {
	link.Cluster
	link.LaneRoutes
}

func (loneServer) CountServers() peers.ServerCount {
	return peers.ServerCount{Configured: 3, Routed: 1}
}

func TestHubWaitsForItsRoutesOnlyAfterItsStart(t *testing.T) {
	n := &Nodes{registry: link.NewRegistry(), started: time.Now().Add(time.Hour)}
	n.registry.SetCluster(loneServer{})
	if !n.expectsRoutes() {
		t.Error("a hub that has just started does not wait")
	}
	if n.started = time.Now().Add(-routesPatience); n.expectsRoutes() {
		t.Error("the hub still waits")
	}
}
