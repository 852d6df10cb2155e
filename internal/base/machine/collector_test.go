package machine

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"peregrine/internal/base/memory"
)

// The model of the runtime collects whenever the process has allocated its headroom. The load lasts for a minute.
func TestCollectionsUnderLoad(t *testing.T) {
	const mib = 1 << 20
	f := func(live, perSecond, free int64, wantCollections int, wantPercents ...int) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			percents := []int{defaultPercent}
			var allocated, atCollection int64
			collected := make(chan struct{})
			stop := make(chan struct{})
			defer close(stop)
			go pacer{
				collected:  func() <-chan struct{} { return collected },
				heap:       func() (int64, int64) { return live, allocated },
				free:       func() int64 { return free },
				setPercent: func(p int) int { percents = append(percents, p); return 0 },
			}.run(stop)
			collections := 0
			for range 6000 {
				synctest.Sleep(10 * time.Millisecond)
				allocated += perSecond / 100
				if allocated-atCollection >= live*int64(percents[len(percents)-1])/100 {
					collections++
					atCollection = allocated
					collected <- struct{}{}
				}
			}
			synctest.Sleep(2 * headroomLasts)
			if collections != wantCollections || !slices.Equal(percents[1:], wantPercents) {
				t.Errorf("live %d, rate %d, free %d: %d collections with GOGC %v, want %d with %v",
					live, perSecond, free, collections, percents[1:], wantCollections, wantPercents)
			}
		})
	}
	f(8*mib, 100*mib, 1<<30, 155, 130, 174, 228, 300, 388, 500, 100) // 750 at Go's pace
	f(8*mib, 100*mib, 64*mib, 430, 130, 174, 100)
	f(8*mib, 100*mib, 0, 750)
	f(8*mib, 25*mib/16, 1<<30, 11) // little garbage needs no headroom
	f(1000*mib, 100*mib, 1<<34, 6)
}

func TestShortWorkGetsNoHeadroom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const live = 8 << 20
		var allocated atomic.Int64
		collected := make(chan struct{})
		stop := make(chan struct{})
		defer close(stop)
		go pacer{
			collected:  func() <-chan struct{} { return collected },
			heap:       func() (int64, int64) { return live, allocated.Load() },
			free:       func() int64 { return 1 << 30 },
			setPercent: func(p int) int { t.Errorf("GOGC is %d after %d bytes", p, allocated.Load()); return 0 },
		}.run(stop)
		for range 5 {
			for range 3 {
				synctest.Sleep(10 * time.Millisecond)
				allocated.Add(live)
				collected <- struct{}{}
			}
			synctest.Sleep(time.Minute)
		}
	})
}

func TestOnlyTheFirstCollectionIsDelayed(t *testing.T) {
	t.Setenv("GOGC", "")
	defer debug.SetGCPercent(debug.SetGCPercent(50))
	DelayFirstCollection()
	percent := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	for metrics.Read(percent); percent[0].Value.Uint64() != defaultPercent; metrics.Read(percent) {
		runtime.GC() // the test times out if the default does not return
	}
}

func TestGOGCOfTheUserStays(t *testing.T) {
	t.Setenv("GOGC", "50")
	defer debug.SetGCPercent(debug.SetGCPercent(50))
	DelayFirstCollection()
	PaceCollector(nil, memory.New(1<<30, false)) // it would never return otherwise
	if got := debug.SetGCPercent(50); got != 50 {
		t.Errorf("GOGC is %d", got)
	}
}

func TestReadAllocationCounts(t *testing.T) {
	const size = 1 << 20
	_, before := readAllocation()
	garbage = make([]byte, size)
	garbage = nil
	if _, after := readAllocation(); after-before < size {
		t.Errorf("%d bytes are counted", after-before)
	}
}
