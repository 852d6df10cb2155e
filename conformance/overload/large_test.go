//go:build overload && linux

package overload

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
)

// Large messages in many places at once fill all queues together: in a flood, at the start after a crash, and as dead letters.
func largeMessagesInManyPlaces(t *testing.T) {
	const streams = 100
	c := startCluster(t, limits{mib: 128})
	c.createStreams(streams)
	c.infos(streams)
	f := c.startFlood(load{streams: streams, publishers: streams, window: 10, size: 100_000, subjects: 1})
	peak := c.watchPeak(10*time.Second, nil, func(int) {})
	t.Logf("MiB at the peak: %v", peak)
	c.judgeUnaccounted(peak)
	f.finish()
	c.forStreams(streams, func(ctx context.Context, name string) error {
		_, err := c.js.Publish(ctx, name+".last", make([]byte, 1_000_000))
		return err
	})
	atMost(t, "seconds from a crash to health", c.crash(1), 60)
	c.requireAlive()

	const consumers, each = 40, 8
	ctx := t.Context()
	target, err := c.js.CreateStream(ctx, jetstream.StreamConfig{Name: "DLQ", Subjects: []string{"$DLQ.>"}, Replicas: 3,
		Discard: jetstream.DiscardNew})
	harness.Must(t, err)
	origin, err := c.js.CreateStream(ctx, jetstream.StreamConfig{Name: "JOBS", Replicas: 3})
	harness.Must(t, err)
	for range each {
		_, err := c.js.Publish(ctx, "JOBS", make([]byte, 500_000))
		harness.Must(t, err)
	}
	var failed []jetstream.Msg
	for i := range consumers {
		consumer, err := origin.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: fmt.Sprint("C", i), AckWait: time.Hour,
			Metadata: map[string]string{"peregrine.dead_letters": "true"}})
		harness.Must(t, err)
		batch, err := consumer.Fetch(each)
		harness.Must(t, err)
		for m := range batch.Messages() {
			failed = append(failed, m)
		}
	}
	for _, m := range failed {
		harness.Must(t, m.Term())
	}
	letters := 0
	poll.Within(harness.Patience, pollPause, func() bool {
		if info, err := target.Info(ctx); err == nil {
			letters = int(info.State.Msgs)
		}
		return letters >= consumers*each || c.dead() > 0
	})
	c.requireAlive()
	atLeast(t, "dead letters", letters, consumers*each)
}

// The operator has configured 16 times the loops, shards and processors that the container gets by default.
func floodWithTooManyLoops(t *testing.T) {
	const streams = 64
	t.Setenv("GOMAXPROCS", "64")
	c := startCluster(t, limits{mib: 128, loops: 64})
	c.mayPause = true
	c.createStreams(streams)
	c.infos(streams)
	f := c.startFlood(load{streams: streams, publishers: 192, window: 20, size: 30_000, subjects: 1})
	t.Logf("MiB at the peak: %v", c.watchPeak(10*time.Second, nil, func(int) {}))
	f.finish()
}
