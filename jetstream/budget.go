package jetstream

import (
	"cmp"
	"math/bits"
	"sync"
	"sync/atomic"

	"peregrine/internal/machine"
	"peregrine/jetstream/api"
)

// budget divides the usable memory among the parts of JetStream. Streams in memory take what
// they need first. The parts of the rest have these sizes, within their floors and ceilings:
//
//	1/6    messages that wait to be written, and the newest written ones (package engine)
//	1/8    caches of streams with many gets (package engine)
//	1/16   indexes of blocks (package engine)
//	1/16   readers that read ahead
//	1/32   messages that consumers have read and not delivered
//	1/32   messages on their way from loops to shards
//	1/32   messages on their way from shards to loops
//
// That is about one half. The other half is for output to clients, the state of streams and
// consumers, and garbage.
type budget struct {
	shards int64
	wake   func() // makes all shards run a turn

	heap    atomic.Int64 // bytes that the Go runtime may use
	held    atomic.Int64 // by streams in memory
	readers atomic.Int64 // number of store.Readers that consumers have

	mu   sync.Mutex   // guards changes of part
	part atomic.Int64 // a shard's share of a 32nd of the free memory, as a power of two
}

// unknownMemory stands for the usable memory if the system does not tell it.
const unknownMemory = 1 << 30

// heapOf returns the memory for the Go runtime. configured is Options.MemoryLimit.
func heapOf(configured int64) int64 {
	return machine.Heap(cmp.Or(machine.UsableMemory(configured), unknownMemory))
}

// resize follows a new limit.
func (b *budget) resize(heap int64) {
	b.heap.Store(heap)
	b.divide()
}

// hold adds to the memory of the streams in memory.
func (b *budget) hold(bytes int64) {
	b.held.Add(bytes)
	b.divide()
}

func (b *budget) divide() {
	const floor, ceiling = 512 << 10, 64 << 20
	b.mu.Lock()
	defer b.mu.Unlock()
	part := int64(1) << (bits.Len64(uint64(min(max(b.free()/(32*b.shards), floor), ceiling))) - 1)
	if old := b.part.Swap(part); old != 0 && old != part {
		b.wake() // a shard may wait for a bound that is no longer the same
	}
}

// free returns the bytes that streams in memory leave.
func (b *budget) free() int64 { return max(b.heap.Load()-b.held.Load(), 0) }

// exhausted reports whether streams in memory leave only what the rest of the server needs.
func (b *budget) exhausted() bool {
	return b.free() < min(max(b.heap.Load()/8, 24<<20), b.heap.Load()/2)
}

// inbox returns the default size of the messages that may wait for a shard.
func (b *budget) inbox() int64 { return min(b.part.Load(), 32<<20) }

// flying returns the size of a shard's undelivered messages at which its consumers and gets wait.
func (b *budget) flying() int64 { return b.part.Load() }

// fetched returns the memory that the consumers of a shard keep for messages from disk.
func (b *budget) fetched() int64 { return min(b.part.Load(), 3<<20) }

// window returns the largest window of flow control. A client that stops reading leaves so
// many bytes in the server.
func (b *budget) window() int64 { return max(b.free()/16, 1<<20) }

// readerBytes is the memory of a consumer that reads ahead.
const readerBytes = 7 << 20

// takeReader reports whether one more consumer may read ahead. If so, the caller must call
// returnReader later.
func (b *budget) takeReader() bool {
	if b.readers.Add(1) <= min(b.free()/16/readerBytes, max(b.shards, 2)) {
		return true
	}
	b.returnReader()
	return false
}

func (b *budget) returnReader() { b.readers.Add(-1) }

// MemoryLeft returns the memory in bytes that the streams in memory leave to the rest of the
// server. Any goroutine may call it.
func (js *JetStream) MemoryLeft() int64 { return js.budget.free() }

// weigh updates the part of a stream in memory in budget.held. bytes is the stream's reported
// size; it is 0 for a deleted stream.
func (a *streamAsset) weigh(bytes uint64) {
	resident := int64(bytes)
	if bytes > 0 && a.core != nil { // a stream that is being restored has no core
		resident = a.core.Messages().Resident()
	}
	if resident != a.resident {
		a.shard.js.budget.hold(resident - a.resident)
		a.resident = resident
	}
}

// outOfMemory reports whether a stream in memory has to refuse messages although the reported
// sizes are within the limit. Small messages need much more memory than is reported for them.
// Limits of the operator and sizes that were reserved for a stream have precedence.
func (js *JetStream) outOfMemory(cfg *api.StreamConfig) bool {
	return js.options.guessed && cfg.MaxBytes <= 0 && js.budget.exhausted()
}

func (js *JetStream) wakeShards() {
	for _, s := range js.shards {
		s.engine.Ring()
	}
}
