package origin

import (
	"fmt"
	"testing"
	"time"

	"peregrine/jetstream/api"
)

// An origin that cannot read the last copied message now was not recreated. Starting over would copy all messages twice.
func TestUnavailableMessageKeepsThePosition(t *testing.T) {
	for description, want := range map[string]uint64{api.MessageUnavailable: 1, "no message found": 0} {
		w := newWorld(t, 1, &api.StreamSource{Name: "O"}, false)
		w.publish("a")
		w.run(2 * time.Second)
		w.link.get(1, w.now)
		w.link.Answered(w.link.number, nil, fmt.Appendf(nil, `{"error":{"description":%q}}`, description), w.now)
		if got := w.link.Seq(); got != want {
			t.Errorf("after %q the source is at %d", description, got)
		}
	}
}
