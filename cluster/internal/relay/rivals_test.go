package relay

import (
	"testing"
	"time"

	"peregrine/internal/seams/peers"
)

func TestRivalsLastAsLongAsTheirPath(t *testing.T) {
	w := &world{t: t, now: time.Second}
	a, b := w.add(Endpoint{ClusterName: "A"}), w.add(Endpoint{ClusterName: "B"})
	_, cut := w.link(a, b, outer, ms)
	a.network.SetCluster(7)
	b.network.SetCluster(8)
	for _, standing := range []peers.Standing{peers.StandingLed, peers.StandingStreams} {
		a.network.SetStanding(standing)
		w.run(time.Second, nil)
		if got := b.network.Rivals(); len(got) != 1 || got[0].Cluster != 7 || got[0].Standing != standing {
			t.Errorf("the rivals are %v, want cluster 7 with the standing %d", got, standing)
		}
	}
	cut()
	w.run(time.Second, nil)
	if len(b.network.Rivals()) > 0 {
		t.Errorf("the rivals without a link are %v", b.network.Rivals())
	}
}
