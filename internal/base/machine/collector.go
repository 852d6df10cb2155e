package machine

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"peregrine/internal/base/memory"
)

// A collection marks on every idle processor, so the loops compete for CPUs until it ends. At Go's default pace, a small heap
// under load has many collections in each second. The headroom is the memory that the process may allocate between two of them.
const (
	defaultPercent = 100
	// heapLeast is the heap at which the runtime collects at the earliest. It multiplies this size by GOGC too.
	heapLeast = 4 << 20
	// startPercent puts the first collection at 7 MiB. That is about where the second one would be, because a started server has
	// a live heap of more than 3 MiB.
	startPercent = 175
	// collectEvery is the time of allocation that the headroom should cover.
	collectEvery = 2 * time.Second
	// averagedOver is the least time over which the rate of allocation is averaged. A short burst has only a few collections
	// anyway, so its headroom is at most a third of what it has allocated.
	averagedOver = 3 * collectEvery
	// The headroom exceeds Go's default by at most extraMax, and by at most the free memory divided by freeDivisor.
	extraMax    = 32 << 20
	freeDivisor = 8
	// headroomLasts is the time after which the headroom is computed again without a collection.
	headroomLasts = 5 * collectEvery
)

// DelayFirstCollection lets a server start without a collection, which would find little garbage and take a sixth of the start's
// CPU time. It does nothing if the environment sets GOGC. Only a command calls it.
func DelayFirstCollection() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(startPercent)
		runtime.AddCleanup(new(*byte), func(percent int) { debug.SetGCPercent(percent) }, defaultPercent)
	}
}

// PaceCollector raises GOGC while the process allocates fast and the budget has free memory, until stop is closed. It does nothing
// if the environment sets GOGC. The runtime's memory limit still applies. Only a command calls it.
func PaceCollector(stop <-chan struct{}, b *memory.Budget) {
	if os.Getenv("GOGC") == "" {
		pacer{collected: nextCollection, heap: readAllocation, free: b.Free, setPercent: debug.SetGCPercent}.run(stop)
	}
}

// pacer has what PaceCollector needs of the runtime.
type pacer struct {
	collected  func() <-chan struct{}
	heap       func() (live, allocated int64)
	free       func() int64
	setPercent func(int) int
}

func (p pacer) run(stop <-chan struct{}) {
	percent := defaultPercent
	since := time.Now()
	_, before := p.heap()
	perSecond := 0.0 // moving average of the allocated bytes
	for collected := p.collected(); ; {
		var expired <-chan time.Time // an idle process does not wake up
		if percent > defaultPercent {
			expired = time.After(headroomLasts)
		}
		select {
		case <-stop:
			return
		case <-collected:
			collected = p.collected()
		case <-expired:
		}
		live, allocated := p.heap()
		elapsed := time.Since(since).Seconds()
		window := max(elapsed, averagedOver.Seconds())
		perSecond += (float64(allocated-before) - perSecond*elapsed) / window
		next := percentFor(live, int64(perSecond*collectEvery.Seconds()), p.free())
		since = time.Now()
		before = allocated
		near := next > defaultPercent && next >= percent-percent/8 && next <= percent+percent/4
		if next != percent && !near { // each change stops the world
			percent = next
			p.setPercent(percent)
		}
	}
}

// percentFor returns the value of GOGC that comes nearest to the wanted headroom. All arguments are bytes.
func percentFor(live, wanted, free int64) int {
	base := max(live, heapLeast)
	extra := min(max(wanted-base, 0), extraMax, free/freeDivisor)
	return defaultPercent + int(100*extra/base)
}

// readAllocation returns the bytes on which the runtime bases its next collection, and all bytes that the process has ever allocated.
func readAllocation() (live, allocated int64) {
	s := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}, {Name: "/gc/scan/globals:bytes"},
		{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(s)
	return int64(s[0].Value.Uint64() + s[1].Value.Uint64() + s[2].Value.Uint64()), int64(s[3].Value.Uint64())
}
