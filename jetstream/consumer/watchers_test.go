package consumer

import (
	"fmt"
	"math"
	"runtime"
	"testing"

	"peregrine/jetstream/store"
)

// Under the race detector, a sync.Pool drops buffers at random. So the cheapest watcher counts.
func TestNewWatchersReuseTheirBuffers(t *testing.T) {
	const keys = 20_000
	for _, messages := range []int{keys, keys + 1} { // a second revision requires sorting
		b := newBench(t, Config{Ack: AckNone})
		for i := range messages {
			b.publish(fmt.Sprint("key.", i%keys))
		}
		least := uint64(math.MaxUint64)
		for range 30 {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			b.state = store.NewMemoryConsumer(nil)
			b.start(Config{Ack: AckNone}, DeliverLastPerSubject)
			runtime.ReadMemStats(&after)
			least = min(least, after.TotalAlloc-before.TotalAlloc)
		}
		if least > 4*keys {
			t.Errorf("a watcher of %d messages allocates %d bytes", messages, least)
		}
	}
}
