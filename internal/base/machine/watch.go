package machine

import (
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"time"

	"peregrine/internal/base/memory"
)

// containerLook is the time between two readings of the cgroups. The kernel has no event for a new limit.
const containerLook = time.Second

// diskBuffers is about the memory outside the heap that Heap leaves for disk transfers, as a divisor of the reserve.
const diskBuffers = 5

// leftByOthers is the last argument of WatchMemory's resized, or 0.
var leftByOthers atomic.Int64

// AvailableMemory is PhysicalMemory without the part that other processes in the container use.
func AvailableMemory() int64 { return least(PhysicalMemory(), leftByOthers.Load()) }

// WatchMemory connects a budget with the process until stop is closed. After each collection it reports the live heap. Under a hard
// limit it also keeps the limit of the garbage collector and NearlyFull current, and calls warn when it sets NearlyFull. resized gets
// each change of the memory that the container leaves to this process.
func WatchMemory(stop <-chan struct{}, b *memory.Budget, resized func(container int64), warn func(used, container int64)) {
	w := &memoryWatch{budget: b, cgroups: ownContainer()}
	w.resized = func(container int64) {
		leftByOthers.Store(container)
		resized(container)
	}
	w.previous = ContainerMemory()
	w.available.Store(w.previous)
	var looks <-chan time.Time
	for collected := nextCollection(); ; {
		if looks == nil && b.Hard() {
			looks = time.Tick(containerLook)
			go w.fuse(warn).run(stop)
		}
		select {
		case <-stop:
			return
		case <-collected:
			collected = nextCollection()
			live, _ := readHeap()
			b.Observe(int64(live))
			w.observedAt = time.Now()
		case <-looks:
			w.look(Private())
			w.refresh()
		}
		const precision = 1 << 20
		limit := b.RuntimeLimit() / precision * precision
		if b.Hard() && ProcessLimit() != NoLimit && limit != runtimeLimit.Swap(limit) {
			debug.SetMemoryLimit(limit)
		}
	}
}

type memoryWatch struct {
	budget     *memory.Budget
	cgroups    container
	resized    func(container int64)
	previous   int64 // available at the last look
	observedAt time.Time

	available, kernel atomic.Int64
}

// refresh starts a collection if an old measurement may be the reason for refusals. An idle server has none for two minutes.
func (w *memoryWatch) refresh() {
	const age = 5 * time.Second
	b := w.budget
	measured := b.Pool(memory.Unaccounted).Used() + b.Pool(memory.Returned).Used()
	if b.Overdrawn() && measured > b.Heap()/16 && time.Since(w.observedAt) > age {
		w.observedAt = time.Now()
		go runtime.GC()
	}
}

// look follows a new figure when it has seen it twice, because the kernel's counts lag.
func (w *memoryWatch) look(private int64) {
	available, sockets, kernel := w.cgroups.read(private)
	w.kernel.Store(sockets + kernel)
	w.budget.ObserveSockets(sockets)
	old := w.available.Load()
	now := min(max(old, min(available, w.previous)), max(available, w.previous))
	w.previous = available
	if now != old {
		w.available.Store(now)
		w.resized(now)
	}
}

func (w *memoryWatch) fuse(warn func(used, container int64)) *pressure {
	size := func() int64 {
		if available := w.available.Load(); available != NoLimit {
			return available
		}
		return ProcessLimit()
	}
	var warned time.Time
	return &pressure{
		collected: nextCollection, full: &NearlyFull, container: size, release: debug.FreeOSMemory,
		private: func() int64 { return Private() + max(w.kernel.Load()-w.budget.SocketShare(), 0) },
		heapLimit: func() int64 {
			heap := Heap(ProcessLimit())
			return heap + (ProcessLimit()-heap)/diskBuffers
		},
		warn: func(used int64) {
			EmergencyPauses.Add(1)
			if time.Since(warned) >= pressureWarnEvery {
				warned = time.Now()
				warn(used, size())
			}
		},
	}
}
