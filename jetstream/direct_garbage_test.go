package jetstream

import (
	"runtime"
	"testing"
	"unsafe"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/stream"
)

func TestSingleGetTakesNoMemoryForABatch(t *testing.T) {
	c := newTest(t)
	c.create(api.StreamConfig{Name: "S", Subjects: []string{"s"}, Storage: api.StorageMemory, AllowDirect: true})
	c.ask("s", "value")
	in, least := c.inbox("me"), ^uint64(0)
	for range 50 { // other goroutines allocate, too
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		c.publish(0, "$JS.API.DIRECT.GET.S", "me", `{"last_by_subj":"s"}`)
		if m := in.next(); m.Payload != "value" {
			t.Fatalf("answer %+v", m)
		}
		runtime.ReadMemStats(&after)
		least = min(least, after.TotalAlloc-before.TotalAlloc)
	}
	batch := uint64(host.DirectPage * unsafe.Sizeof(stream.Found{}))
	t.Logf("a get allocates %d bytes, and a batch takes %d", least, batch)
	if least >= batch {
		t.Fail()
	}
}
