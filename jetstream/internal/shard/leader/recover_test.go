package leader_test

import (
	"testing"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/replica"
)

// No client can connect while the server starts, so that time is no inactivity.
func TestConsumerOutlastsOverdueExpiryOfAnotherStream(t *testing.T) {
	s, _ := withConsumer(t, nil, `,"inactive_threshold":5000000000`)
	slow := s.Create(s.NewStream("SLOW", func(c *api.StreamConfig) { c.MaxAge = time.Minute }))
	for range 2500 { // more than a leader expires in one task
		s.Publish(slow, "", "")
	}
	s.Run()
	stored := map[string]*replica.Stored{}
	for _, found := range s.Restart() {
		stored[found.Entry.Config.Name] = found
	}
	s.Pass(time.Hour)
	st := s.Recover(stored["S"])
	s.Pass(4 * time.Second)
	s.Recover(stored["SLOW"])
	for _, want := range []bool{true, false} {
		s.Pass(4 * time.Second)
		s.Take()
		if exists := st.Handle().Consumer([]byte("C")) != nil; exists != want {
			t.Fatalf("the consumer exists: %v", exists)
		}
	}
}
