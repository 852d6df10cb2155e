package machine

import (
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestGarbageGoesBackOnlyWhenItIsMuchAndTheProcessIsCalm(t *testing.T) {
	for name, c := range map[string]struct {
		collected    bool
		busy         time.Duration
		live, unused uint64
		want         []time.Duration
	}{
		"after work":     {true, 6 * time.Second, 40 << 20, 200 << 20, []time.Duration{8 * time.Second}},
		"still at work":  {true, time.Hour, 40 << 20, 200 << 20, nil},
		"little garbage": {true, 0, 4 << 20, 8 << 20, nil},
		"a large heap":   {true, 0, 1 << 30, 200 << 20, nil},
		"no collection":  {false, 0, 40 << 20, 200 << 20, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var releases []time.Duration
				start, collected, stop, ended := time.Now(), make(chan struct{}, 1), make(chan struct{}), make(chan struct{})
				if c.collected {
					collected <- struct{}{}
				}
				j := janitor{
					collected: func() <-chan struct{} { return collected },
					after:     time.After,
					cpu:       func() time.Duration { return min(time.Since(start), c.busy) },
					heap:      func() (uint64, uint64) { return c.live, c.unused },
					release:   func() { releases = append(releases, time.Since(start)) },
				}
				go func() { j.run(stop); close(ended) }()
				<-time.After(time.Minute) // of virtual time
				close(stop)
				if <-ended; !slices.Equal(releases, c.want) {
					t.Errorf("releases at %v, want %v", releases, c.want)
				}
			})
		})
	}
}

// Each load ends with a collection that finds full pools. A release empties them.
func TestPoolsAreReleasedAfterALoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const mib = 1 << 20
		var state, pooled, releases atomic.Uint64
		collected := make(chan struct{})
		stop := make(chan struct{})
		defer close(stop)
		go janitor{
			collected: func() <-chan struct{} { return collected },
			after:     time.After,
			cpu:       func() time.Duration { return 0 },
			heap:      func() (uint64, uint64) { return state.Load() + pooled.Load(), 4 * mib },
			release: func() {
				pooled.Store(0)
				releases.Add(1)
			},
		}.run(stop)
		synctest.Wait()
		load := func(stateAfter, pooledAfter, wantReleases uint64) {
			t.Helper()
			state.Store(stateAfter)
			pooled.Store(pooledAfter)
			collected <- struct{}{}
			synctest.Sleep(time.Minute)
			if got := releases.Swap(0); got != wantReleases {
				t.Errorf("%d bytes of state and %d in pools: %d releases, want %d", stateAfter, pooledAfter, got, wantReleases)
			}
		}
		load(3*mib, 4*mib, 0)
		load(3*mib, 30*mib, 1)
		load(400*mib, 0, 1)
		load(400*mib, 0, 0)
		load(400*mib, 30*mib, 0) // not worth a collection of this heap
		load(3*mib, 0, 0)
		load(3*mib, 30*mib, 1)
	})
}

var garbage []byte

func TestReleaseFreesWhatReadHeapCallsUnused(t *testing.T) {
	const size = 64 << 20
	collected := nextCollection()
	garbage = make([]byte, size)
	garbage = nil
	runtime.GC()
	<-collected
	releaseMemory()
	if live, unused := readHeap(); live == 0 || live+unused > size/2 {
		t.Errorf("after a release, %d bytes are live and %d unused", live, unused)
	}
}
