package peer

import (
	"slices"
	"testing"

	"peregrine/internal/seams/peers"
)

// Only b dials.
func TestRivalsLearnEachOthersStanding(t *testing.T) {
	first := server(1)
	first.self.Cluster = 7
	a := start(t, first)
	a.network.SetStanding(peers.StandingStreams)
	second := server(2, to("", a))
	second.self.Cluster = 8
	b := start(t, second)
	b.awaitLog("never merge")
	if got, want := b.network.Rivals(), []peers.Rival{{Name: a.self.Name, Cluster: 7, Standing: peers.StandingStreams}}; !slices.Equal(got,
		want) {
		t.Errorf("the dialler has the rivals %v, want %v", got, want)
	}
	if got, want := a.network.Rivals(), []peers.Rival{{Name: b.self.Name, Cluster: 8, Standing: peers.StandingStarting}}; !slices.Equal(got,
		want) {
		t.Errorf("the other server has the rivals %v, want %v", got, want)
	}
}
