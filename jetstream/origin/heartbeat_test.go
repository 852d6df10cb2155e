package origin

import (
	"testing"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/progress"
)

// A consumer counts as lost after three of its heartbeats, but not within ten seconds.
func TestSilenceFollowsHeartbeat(t *testing.T) {
	for heartbeat, want := range map[time.Duration]time.Duration{time.Second: 10 * time.Second, time.Minute: 3 * time.Minute,
		time.Hour: 3 * time.Minute} {
		w := newWorld(t, 1, &api.StreamSource{Name: "O", Consumer: &api.SourceConsumer{Name: "c", DeliverSubject: "to.me"}}, true)
		info := &api.ConsumerInfo{Name: "c", Config: &api.ConsumerConfig{AckPolicy: api.AckFlowControl, Heartbeat: heartbeat}}
		w.link.begin(info, "", true, progress.Gap{}, w.now)
		if got := time.Duration(w.link.NextTick() - w.now); got != want {
			t.Errorf("heartbeat %v: lost after %v", heartbeat, got)
		}
	}
}
