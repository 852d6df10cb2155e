//go:build overload && linux

package overload

import (
	"os"
	"regexp"
	"slices"
	"strconv"
	"time"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
)

// tracingCollections precedes a command whose log shall have a line for each garbage collection.
var tracingCollections = []string{"env", "GODEBUG=gctrace=1," + os.Getenv("GODEBUG")}

// collectionLine has the MiB of the heap at the start and the end of a collection, and those that it has marked.
var collectionLine = regexp.MustCompile(`(\d+)->(\d+)->(\d+) MB`)

// floatingMiB returns the allocations during the latest collection that has marked so many MiB, or 0 if the log does not have it.
// Go marks all of them without tracing them. The rest of its live heap was reachable when the collection began.
func floatingMiB(server *harness.Server, marked float64) float64 {
	for _, m := range slices.Backward(collectionLine.FindAllStringSubmatch(server.Log.Tail(200), -1)) {
		if m[3] == strconv.Itoa(int(marked)) {
			start, _ := strconv.ParseFloat(m[1], 64)
			end, _ := strconv.ParseFloat(m[2], 64)
			return end - start
		}
	}
	return 0
}

func reachableMiB(figures map[string]float64) float64 {
	return figures["live_heap"] - figures["floating"]
}

// watchPeak waits, and returns the figures with the largest reachable heap, including an earlier peak. It calls risen for each new one.
func (c *cluster) watchPeak(d time.Duration, peak map[string]float64, risen func(server int)) map[string]float64 {
	poll.Within(d, pollPause, func() bool {
		for i, server := range c.Servers {
			now := memoryOf(server)
			now["floating"] = floatingMiB(server, now["live_heap"])
			if reachableMiB(now) > reachableMiB(peak) {
				peak = now
				risen(i)
			}
		}
		return c.dead() > 0
	})
	return peak
}

// judgeUnaccounted assumes that returned buffers explain as much floating garbage as they can, so nothing is deducted twice.
func (c *cluster) judgeUnaccounted(peak map[string]float64) {
	c.t.Helper()
	c.t.Logf("with floating garbage, %.0f %% are unaccounted", 100*peak["unaccounted"]/peak["live_heap"])
	garbage := max(peak["floating"]-peak["returned_buffers"], 0)
	atMost(c.t, "unaccounted % of the heap at its peak", 100*max(peak["unaccounted"]-garbage, 0)/reachableMiB(peak), 25)
}
