package moving

import (
	"flag"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

var rateMessages = flag.Int("messages", 200_000, "the smaller size of TestMigrateRateAndMemory with SOAK=1")

// The copy is measured beside an ordered consumer, and again with ten times the messages. Only SOAK=1 has enough messages
// for limits on the rate and the memory.
func TestMigrateRateAndMemory(t *testing.T) {
	soak := os.Getenv("SOAK") != ""
	count := 5000
	runs := 1
	if soak {
		count = *rateMessages
		runs = 5
	}
	old := newSite(t, "").start(harness.Reference)
	c := connect(t, old, accounts[0])
	c.stream("SMALL", "")
	var peaks [2][]int64
	var ratios []float64
	for i, total := range []int{count, 10 * count} {
		c.pour("SMALL", total-int(c.lastSequence("SMALL")), 128)
		for range runs {
			copied, peak := measureCopy(t, old)
			peaks[i] = append(peaks[i], peak)
			t.Logf("%d messages: copy %.0f/s, memory %.1f MiB", total, float64(total)/copied.Seconds(), float64(peak)/(1<<20))
			if total == count {
				ratios = append(ratios, c.timeOrderedConsumer("SMALL", total).Seconds()/copied.Seconds())
			}
		}
		slices.Sort(peaks[i])
	}
	old.AwaitCount("Completed snapshot", 2*runs)
	slices.Sort(ratios)
	growth := float64(peaks[1][runs/2]) / float64(peaks[0][runs/2])
	t.Logf("rates against an ordered consumer: %.2f; the median of the memory grows %.2f times", ratios, growth)
	if soak && (ratios[runs/2] < 0.5 || growth > 1.2) {
		t.Error("want at least half the rate, and at most 1.2 times the memory")
	}
}

func measureCopy(t *testing.T, old *harness.Server) (took time.Duration, peakBytes int64) {
	ours := newSite(t, "").start(harness.Peregrine)
	defer ours.Kill()
	begun := time.Now()
	run := startMigrate(t, login(old, accounts[0]), login(ours, accounts[0]), "--quiet", "1h")
	defer run.Kill()
	run.Await("Caught up")
	return time.Since(begun), run.PeakRSS()
}

func (c *client) timeOrderedConsumer(stream string, count int) time.Duration {
	js, err := jetstream.New(c.Conn, jetstream.WithDefaultTimeout(harness.Patience))
	harness.Must(c.t, err)
	begun := time.Now()
	consumer, err := js.OrderedConsumer(c.t.Context(), stream, jetstream.OrderedConsumerConfig{})
	harness.Must(c.t, err)
	messages, err := consumer.Messages()
	harness.Must(c.t, err)
	defer messages.Stop()
	for range count {
		_, err := messages.Next()
		harness.Must(c.t, err)
	}
	return time.Since(begun)
}
