package jetstream

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"peregrine/internal/vfs"
	"peregrine/jetstream/api"
)

// A start does not read the messages of streams with times to live or sources, apart from those of the
// duplicate window. Only streams with schedules are read again.
func TestStartReadsLittle(t *testing.T) {
	const n, size, window = 4000, 4096, 100 * time.Millisecond
	var read atomic.Int64
	disk := vfs.NewFaulty(vfs.NewMem(), func(c vfs.Call) vfs.Fault {
		if strings.HasSuffix(c.Name, ".blk") && c.Op == vfs.OpRead { // many messages are read so, single ones are mapped
			read.Add(c.Len)
		}
		return vfs.Fault{}
	})
	c := newTestCore(t, 1)
	c.start(disk)
	defer func() { c.stop() }()
	c.create(api.StreamConfig{Name: "S", Subjects: []string{"s.*"}, AllowMsgTTL: true, DuplicateWindow: window})
	c.create(api.StreamConfig{Name: "SUM", Sources: []*api.StreamSource{{Name: "S"}}, AllowMsgTTL: true})
	payload := strings.Repeat("x", size)
	var stored []time.Time
	for i := range n {
		if m := c.ask(fmt.Sprint("s.", i), payload, "Nats-TTL: 1h"); strings.Contains(m.Payload, "error") {
			t.Fatal(m.Payload)
		}
		stored = append(stored, time.Now())
	}
	c.until("SUM", func(i *api.StreamInfo) bool { return i.State.Msgs == n })
	for range 2 {
		c.stop()
		read.Store(0)
		older, _ := slices.BinarySearchFunc(stored, time.Now().Add(-window), time.Time.Compare)
		c.start(disk)
		c.until("SUM", func(i *api.StreamInfo) bool { return i.State.Msgs == n })
		// The indexes of blocks, at most 7 reads of 128 KiB in each stream to find the begin of the window, and the window.
		if got := read.Load(); got > int64(n/4+n-older)*size {
			t.Errorf("%d KiB were read of %d KiB in each of two streams", got>>10, n*size>>10)
		}
	}
}
