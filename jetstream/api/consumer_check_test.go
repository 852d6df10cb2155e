package api

import "testing"

// An update of a stream may change its replicas or its retention, so its backup can have consumers that could not be created now.
func TestRestoreAcceptsTheReplicasOfAConsumer(t *testing.T) {
	for _, c := range []struct {
		stream   StreamConfig
		replicas int
	}{
		{StreamConfig{Replicas: 1}, 3},
		{StreamConfig{Replicas: 3, Retention: RetentionInterest}, 1},
	} {
		for _, restoring := range []bool{false, true} {
			r := Rules{Account: map[string]AccountLimits{"": {}}, Restoring: restoring}
			if err := r.CheckConsumer(&c.stream, &ConsumerConfig{Durable: "C", Replicas: c.replicas}, false); (err == nil) != restoring {
				t.Errorf("%d of %d replicas, restoring %v: %v", c.replicas, c.stream.Replicas, restoring, err)
			}
		}
	}
}
