package jetstream

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/api"
)

// A start does not read the messages of streams with times to live or sources, apart from those of the
// duplicate window. Only streams with schedules are read again.
func TestStartReadsLittle(t *testing.T) {
	const n, size, window = 4000, 4096, 100 * time.Millisecond
	var read atomic.Int64
	disk := simfs.NewFaulty(simfs.NewMem(), func(c simfs.Call) simfs.Fault {
		if strings.HasSuffix(c.Name, ".blk") && c.Op == simfs.OpRead { // many messages are read so, single ones are mapped
			read.Add(c.Len)
		}
		return simfs.Fault{}
	})
	c := newTestCore(t, 1)
	c.start(disk)
	defer func() { c.stop() }()
	c.create(api.StreamConfig{Name: "S", Subjects: []string{"s.*"}, AllowMsgTTL: true, DuplicateWindow: window})
	c.create(api.StreamConfig{Name: "SUM", Sources: []*api.StreamSource{{Name: "S"}}, AllowMsgTTL: true, DuplicateWindow: window})
	payload := strings.Repeat("x", size)
	for i := range n {
		if m := c.ask(fmt.Sprint("s.", i), payload, "Nats-TTL: 1h"); strings.Contains(m.Payload, "error") {
			t.Fatal(m.Payload)
		}
	}
	c.until("SUM", func(i *api.StreamInfo) bool { return i.State.Msgs == n && time.Since(i.State.LastTime) > window })
	for range 2 {
		c.stop()
		read.Store(0)
		c.start(disk)
		c.until("SUM", func(i *api.StreamInfo) bool { return i.State.Msgs == n })
		// The indexes of blocks, and at most 7 reads of 128 KiB in each stream to find the begin of the window, which is empty.
		if got := read.Load(); got > n/4*size {
			t.Errorf("%d KiB were read of %d KiB in each of two streams", got>>10, n*size>>10)
		}
	}
}
