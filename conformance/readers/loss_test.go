package readers

import (
	"os"
	"testing"

	"peregrine/conformance/harness"
)

// The losses depend on timing, so only the sum over all cells of an ack policy is compared.
func TestReaderBehindARouteMissesNoMoreThanWithTheReference(t *testing.T) {
	if os.Getenv("SOAK") == "" {
		t.Skip("it needs an idle machine; make soak runs it")
	}
	sites := map[harness.Seat]*site{
		harness.Peregrine: startCluster(t, harness.Peregrine),
		harness.Reference: startCluster(t, harness.Reference),
	}
	for _, policy := range []string{"explicit", "all", "none", "flow_control"} {
		total := map[harness.Seat]int{}
		byLeave := map[harness.Seat]map[string]int{harness.Peregrine: {}, harness.Reference: {}}
		for _, c := range cells() {
			if c.policy != policy {
				continue
			}
			for seat, s := range sites {
				t.Run(c.String()+"/"+seat.String(), func(t *testing.T) {
					w := c.run(t, s, "own", 1)
					for range 50 { // gives both servers time to repeat messages
						w.awaitMessage("last")
					}
					total[seat] += missing(*w.received)
					byLeave[seat][c.leave] += missing(*w.received)
				})
			}
		}
		t.Logf("%s: missed messages: %v", policy, byLeave)
		if total[harness.Peregrine] > total[harness.Reference] {
			t.Errorf("%s: missed messages in all: %v", policy, total)
		}
	}
}
