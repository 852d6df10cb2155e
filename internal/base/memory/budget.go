package memory

import (
	"math"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
)

// Unlimited is the limit of a nil Pool. Small multiples of it do not overflow.
const Unlimited = math.MaxInt64 >> 8

// Budget is the root of the tree. All sizes are in bytes.
type Budget struct {
	// Exact makes counters draw single bytes, so that a simulation finds small leaks. It is set before the first use.
	Exact bool

	heap       atomic.Int64
	hard       atomic.Bool
	replicates atomic.Bool
	step       atomic.Int32 // free follows used in steps of 2^step, so that its readers share an unchanged cache line
	free       atomic.Int64
	_          [64]byte

	used    atomic.Int64 // of all pools but those of the class Kernel
	outside atomic.Int64
	live    atomic.Int64
	pools   [useCount]Pool

	mu       sync.Mutex // guards watchers, and changes of free
	watchers []*func()  // replaced as a whole
}

// New returns the budget for a heap of that size.
func New(heap int64, hard bool) *Budget {
	b := new(Budget)
	for u := range useCount {
		b.pools[u] = Pool{budget: b, use: u}
	}
	b.Resize(heap, hard)
	return b
}

// Resize applies a new limit. Pools above their new limits shrink by the policies of their classes.
func (b *Budget) Resize(heap int64, hard bool) {
	b.heap.Store(heap)
	b.hard.Store(hard)
	b.step.Store(int32(bits.Len64(uint64(heap / 256))))
	b.changed()
}

// Heap returns the size of the budget.
func (b *Budget) Heap() int64 { return b.heap.Load() }

// Hard reports whether exceeding the limit ends the process.
func (b *Budget) Hard() bool { return b != nil && b.hard.Load() }

// Free returns the memory that no pool has, within a hundredth of the heap.
func (b *Budget) Free() int64 {
	if b == nil {
		return Unlimited
	}
	return max(b.free.Load(), 0)
}

// Overdrawn reports whether the pools exceed a hard limit. Fixed does not count, because most loops and shards use little of it.
func (b *Budget) Overdrawn() bool { return b.Hard() && b.free.Load()+b.pools[Fixed].Used() <= 0 }

// Scarce reports whether less than a quarter of a hard limit is free.
func (b *Budget) Scarce() bool { return b.Hard() && b.Free() < b.Heap()/4 }

// Replicate makes connections, subscriptions, streams and messages in memory leave room for the floors of replication.
func (b *Budget) Replicate() { b.replicates.Store(true) }

// ForReplication returns the size of that room.
func (b *Budget) ForReplication() int64 {
	if b.replicates.Load() {
		return min(8<<20, b.Heap()/8)
	}
	return 0
}

// Pool returns the pool of a use.
func (b *Budget) Pool(u Use) *Pool {
	if b == nil {
		return nil
	}
	return &b.pools[u]
}

// Watch calls changed after each change of Free, until stop is called. changed must not block, or change a pool.
func (b *Budget) Watch(changed func()) (stop func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.watchers = append(slices.Clone(b.watchers), &changed)
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.watchers = slices.DeleteFunc(slices.Clone(b.watchers), func(w *func()) bool { return w == &changed })
	}
}

func (b *Budget) add(bytes int64) {
	now := b.used.Add(bytes)
	if step := b.step.Load(); now>>step != (now-bytes)>>step {
		b.changed()
	}
}

// counted returns the part of the Go heap that has owners.
func (b *Budget) counted() int64 {
	measured := b.pools[Unaccounted].Used() + b.pools[Returned].Used()
	return b.used.Load() - measured - b.outside.Load() - b.pools[Credit].Used() // credit is for future messages
}

func (b *Budget) changed() {
	b.mu.Lock()
	step := b.step.Load()
	used := b.used.Load()
	used &^= 1<<step - 1 // so that only a whole step changes the free memory
	free := b.Heap() - used
	if b.Hard() {
		free -= b.Heap() / 8 // for garbage
	}
	b.free.Store(free)
	watchers := b.watchers
	b.mu.Unlock()
	for _, changed := range watchers {
		(*changed)()
	}
}

// State returns the memory of all state but the messages of streams in memory, and its limit. The rest of the heap is for the floors
// of caches and queues, for garbage, and for the replay of the log after a crash.
func (b *Budget) State() (used, limit int64) {
	for _, u := range [...]Use{Connections, Subscriptions, Streams, StreamState} {
		used += b.pools[u].Used()
	}
	left := b.Heap() - b.pools[MemoryStreams].Used()
	least := b.Heap() / 4
	if b.pools[MemoryStreams].Enforced() {
		least = left / 4
	}
	if b.Hard() {
		left -= max(b.pools[Fixed].Used()-b.Heap()/4, 0) // the default loops and shards take less
	}
	return used, max(min(left/8*5, left-32<<20), least)
}

// SocketShare returns the memory beside the heap by which the buffers of all sockets may grow.
func (b *Budget) SocketShare() int64 { return min(b.Heap()/6, 8<<20+b.Heap()/12) }

// AddOutside notes that so many bytes of the pools are spent outside the Go heap.
func (b *Budget) AddOutside(bytes int64) { b.outside.Add(bytes) }

// RuntimeLimit returns the limit for the garbage collector.
func (b *Budget) RuntimeLimit() int64 { return max(b.Heap()-b.outside.Load(), b.Heap()/3) }

// Observe takes the live heap after a collection, and charges the part that no owner has. Buffers that were returned since the last
// collection are still live, mostly in a sync.Pool; the rest is unaccounted. Only the owner of the process calls Observe.
func (b *Budget) Observe(live int64) {
	b.live.Store(live)
	surplus := max(live-b.counted(), 0)
	returned := min(b.takeReturned(), surplus)
	b.pools[Returned].Set(returned)
	b.pools[Unaccounted].Set(surplus - returned)
}

// takeReturned returns the bytes by which the pools of the heap are below their peaks since the last call. Each pool counts alone,
// because a growing queue does not reuse the buffers of another kind.
func (b *Budget) takeReturned() (bytes int64) {
	for u := range useCount {
		if class := uses[u].class; class == Kernel || class == Unknown || u == Returned || u == Credit {
			continue
		}
		used := b.pools[u].Used()
		bytes += max(b.pools[u].peak.Swap(used)-used, 0)
	}
	return bytes
}

// ObserveSockets takes the kernel's count of all socket buffers. The minimal buffers need no reservation, because most are empty.
// The heap makes room for those that are not. Only the owner of the process calls it.
func (b *Budget) ObserveSockets(bytes int64) {
	p := &b.pools[SmallBuffers]
	change := max(bytes-b.SocketShare(), 0) - p.Used()
	b.AddOutside(change)
	p.Add(change)
}

// Live returns the last argument of Observe.
func (b *Budget) Live() int64 { return b.live.Load() }
