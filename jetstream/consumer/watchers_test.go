package consumer

import (
	"fmt"
	"runtime"
	"testing"

	"peregrine/jetstream/store"
)

// Each watcher searches twice. The limit allows for the race detector, under which a sync.Pool drops a quarter of its buffers.
func TestNewWatchersReuseTheirBuffers(t *testing.T) {
	const keys, watchers, listBytes = 20_000, 100, 20_000 * 8
	b := newBench(t, Config{Ack: AckNone})
	for i := range keys {
		b.publish(fmt.Sprint("key.", i))
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range watchers {
		b.state = store.NewMemoryConsumer(nil)
		b.start(Config{Ack: AckNone}, DeliverLastPerSubject)
	}
	runtime.ReadMemStats(&after)
	if each := (after.TotalAlloc - before.TotalAlloc) / watchers; each > listBytes*7/4 {
		t.Errorf("a watcher of %d keys allocates %d bytes", keys, each)
	}
}
