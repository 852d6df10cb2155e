package jetstream

import (
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
)

// heapBytes is what lives after a collection, in bytes.
func heapBytes() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// withoutSyncs are files of a real disk, fast: a test that measures memory needs no durability.
func withoutSyncs(t *testing.T) vfs.FS {
	disk, err := vfs.OpenDisk(t.TempDir(), vfs.DiskOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault { return simfs.Fault{Skip: c.Op.Syncs()} })
}

// TestIdleMemory bounds what streams and consumers take that nobody uses: after they were used,
// and after a restart. ASSETS=10000 makes so many of each; the figures hardly change.
func TestIdleMemory(t *testing.T) {
	const streamMax, consumerMax = 16 << 10, 4 << 10
	const buffers = 1 << 20 // that do not grow with the number of assets
	n := assets()
	disk := withoutSyncs(t)
	c := newTestCore(t, 1)
	c.start(disk)
	answers := c.inbox("answers")
	each := func(what string, most int64, request func(i int) (subject, body string)) {
		t.Helper()
		before := heapBytes()
		for i := range n {
			subject, body := request(i)
			c.publish(0, subject, "answers", body)
		}
		for range n {
			if m := answers.next(); strings.Contains(m.Payload, `"error"`) {
				t.Fatal(m.Payload)
			}
		}
		each := (heapBytes() - before - buffers) / int64(n)
		for end := time.Now().Add(patience); each > most && time.Now().Before(end); { // it is being written, or will be given back
			each = (heapBytes() - before - buffers) / int64(n)
		}
		t.Logf("%s: %d bytes", what, each)
		if each > most {
			t.Errorf("%s: more than %d bytes", what, most)
		}
	}
	none := heapBytes()
	each("a stream", streamMax, func(i int) (string, string) {
		return fmt.Sprintf("$JS.API.STREAM.CREATE.S%d", i),
			fmt.Sprintf(`{"name":"S%d","subjects":["s.%d"],"retention":"limits","storage":"file","num_replicas":1}`, i, i)
	})
	each("its first message", streamMax, func(i int) (string, string) { return fmt.Sprintf("s.%d", i), "hello" })
	each("a consumer", consumerMax/8*7, func(i int) (string, string) {
		return fmt.Sprintf("$JS.API.CONSUMER.CREATE.S0.C%d", i),
			fmt.Sprintf(`{"stream_name":"S0","config":{"durable_name":"C%d","ack_policy":"explicit"}}`, i)
	})
	each("its first message", consumerMax/8, func(i int) (string, string) { return fmt.Sprintf("$JS.API.CONSUMER.MSG.NEXT.S0.C%d", i), "" })
	c.stop()
	c.start(disk)
	all := (heapBytes() - none) / int64(n)
	t.Logf("a stream and a consumer after a restart: %d bytes", all)
	if all > streamMax+consumerMax {
		t.Error("that is too much")
	}
	c.stop()
}

func assets() int {
	if n, err := strconv.Atoi(os.Getenv("ASSETS")); err == nil {
		return n
	}
	return 1000
}
