package load

import (
	"bytes"
	"testing"
	"time"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
)

// TestStalledReaders publishes to subscribers of one subject that have stopped reading,
// less than each may have waiting: none is closed, the server holds the messages once and
// not once for each, and its memory goes back to the system when they have gone.
func TestStalledReaders(t *testing.T) {
	const size, count = 1 << 10, 5000
	growth := map[harness.Seat]int64{}
	each(t, peers(), func(t *testing.T, seat harness.Seat) {
		conf := harness.File(t, "server", "write_deadline: \"5m\"\n") // nobody is closed for being late
		server := start(t, seat, "-c", conf)
		clients := make([]*client, descriptors(t, scaled(100)))
		inParallel(t, len(clients), func(i int) (err error) {
			if clients[i], err = dial(server); err != nil {
				return err
			}
			return clients[i].sync("SUB stalled 1\r\n")
		})
		before := server.RSS()
		publisher := open(t, server)
		data := bytes.Repeat([]byte("s"), size)
		for range count {
			publisher.publish("stalled", data)
		}
		if err := publisher.sync(""); err != nil {
			t.Fatal(err)
		}
		growth[seat] = server.PeakRSS() - before
		t.Logf("%d readers, %d KiB each: memory grew by %d MiB", len(clients), size*count>>10, growth[seat]>>20)
		if v := getVarz(t, server); v.SlowConsumers != 0 {
			t.Errorf("%d slow consumers", v.SlowConsumers)
		}
		// One of them reads after all.
		for range count {
			if m, err := clients[0].next(); err != nil || !bytes.Equal(m.Data, data) {
				t.Fatalf("a reader that goes on: %v", err)
			}
		}
		for _, c := range clients {
			c.conn.Close()
		}
		if seat != harness.Peregrine {
			return
		}
		if !poll.Within(linger, 100*time.Millisecond, func() bool { return server.RSS() <= before+64<<20 }) {
			t.Fatalf("memory stays %d MiB larger", (server.RSS()-before)>>20)
		}
	})
	limit := int64(64 << 20)
	if harness.IsRaceBuild(t, harness.Peregrine) {
		limit *= 4
	}
	if reference := growth[harness.Reference]; reference > 0 {
		limit = max(limit, reference*3/10)
	}
	if growth[harness.Peregrine] > limit {
		t.Errorf("memory grew by %d MiB, want at most %d", growth[harness.Peregrine]>>20, limit>>20)
	}
}
