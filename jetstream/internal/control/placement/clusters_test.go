package placement

import (
	"slices"
	"strings"
	"testing"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
)

func TestStreamStaysInOneCluster(t *testing.T) {
	c := &Cluster{Name: "small", Overflow: []string{"single", "large"}}
	for i, name := range []string{"small", "small", "single", "large", "large", "edge"} {
		room := int64(1000)
		if name == "small" {
			room = 10
		}
		c.Servers = append(c.Servers,
			Server{ID: peers.ServerID(i + 1), Up: true, Cluster: name, MaxStorage: room})
	}
	place := func(replicas int, size int64, cluster, refusal string, want ...peers.ServerID) {
		t.Helper()
		got, err := c.Place(&api.StreamConfig{Replicas: replicas, MaxBytes: size, Placement: &api.Placement{Cluster: cluster}})
		slices.Sort(got)
		if !slices.Equal(got, want) || (err != nil && !strings.Contains(err.Description, refusal)) {
			t.Errorf("got %v, %v; want %v, %q", got, err, want, refusal)
		}
	}
	place(2, 10, "", "", 1, 2)
	place(1, 11, "", "", 3)
	place(2, 11, "", "", 4, 5)
	place(1, 1, "edge", "", 6)
	place(3, 1, "", "no suitable peers")
	place(1, 11, "small", "insufficient storage")
	place(1, 1, "nowhere", "jetstream not enabled in cluster")
}
