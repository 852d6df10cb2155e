package origin

import (
	"testing"
	"time"

	"peregrine/jetstream/api"
)

// The origin's leader fails with a delivery, and the next request meets the election.
func TestLinkGoesOnAtOnceAfterAChangeOfTheLeader(t *testing.T) {
	for _, mirror := range []bool{false, true} {
		w := newWorld(t, 1, &api.StreamSource{Name: "O"}, mirror)
		w.publish("a")
		w.run(500 * time.Millisecond)
		w.publish("a")
		w.consumer.next, w.consumer.count = w.consumer.next+1, w.consumer.count+1
		w.electing = 1
		w.publish("a")
		w.run(900 * time.Millisecond)
		w.whole()
	}
}

func TestLinkRestsWhileItsOriginHasNoLeader(t *testing.T) {
	w := newWorld(t, 1, &api.StreamSource{Name: "O"}, false)
	w.electing = 1000
	w.run(time.Minute)
	if n, problem := len(w.requests), w.link.Info(w.now).Error; n > 10 || problem == nil {
		t.Errorf("%d requests in a minute, and the error %v", n, problem)
	}
}
