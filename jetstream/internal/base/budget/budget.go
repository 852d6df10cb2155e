package budget

import (
	"math"
	"math/bits"
	"sync"
	"sync/atomic"

	"peregrine/internal/base/memory"
)

// Budget holds the limits that follow from the free memory. All sizes are in bytes.
type Budget struct {
	// DeadLetters reserves the memory of dead letters in flight.
	DeadLetters *memory.Queue

	shards int64
	wake   func()

	tree   *memory.Budget
	detach func()

	refused      atomic.Uint32 // Status.Refused
	outboundFull atomic.Bool   // the queues of connections have taken all free memory

	mu      sync.Mutex // guards status and changed, and changes of share and refused
	status  Status
	changed func(Status) // may be nil
	share   atomic.Int64 // a shard's share of memory.ShardQueues, as a power of two
}

// New returns the budget for a heap of that size. wake makes all shards run a turn.
func New(heap int64, shards int, wake func()) *Budget {
	return Within(memory.New(heap, false), shards, wake)
}

// Within is New for a part of a server's budget.
func Within(tree *memory.Budget, shards int, wake func()) *Budget {
	b := &Budget{tree: tree, shards: int64(shards), wake: wake, DeadLetters: memory.NewQueue(tree, memory.DeadLetters, 0)}
	b.empty()
	b.Pool(memory.Fixed).Add(b.shards * shardBytes)
	b.detach = tree.Watch(b.divide)
	b.divide()
	return b
}

// shardBytes is about the memory of the buffers of a busy shard.
const shardBytes = 1 << 20

// ShardFloor returns the least size of a queue that each shard has. Under a hard limit, shards beyond the default number divide the
// usual floors among them, so that the sum still fits.
func (b *Budget) ShardFloor(usual int64) int64 {
	const heapPerShard, divisorMax = 16 << 20, 16
	fitting := max(b.tree.Heap()/heapPerShard, 2)
	if !b.tree.Hard() || b.shards <= fitting {
		return usual
	}
	return max(usual*fitting/b.shards, usual/divisorMax)
}

// Close returns all memory of JetStream to the server, which may run on.
func (b *Budget) Close() {
	b.detach()
	b.Pool(memory.Fixed).Add(-b.shards * shardBytes)
	b.empty()
}

func (b *Budget) empty() {
	for _, u := range [...]memory.Use{
		memory.Replication, memory.Streams, memory.StreamState, memory.MemoryStreams, memory.Publishes, memory.Batches,
		memory.Deliveries, memory.RecentBlocks, memory.ReadCaches, memory.Repairs, memory.HeldCopies, memory.PullCopies,
		memory.Entries, memory.SmallEntries, memory.Votes, memory.PeerMessages, memory.DeadLetters,
	} {
		b.Pool(u).Set(0)
	}
}

// Tree returns the budget of the server.
func (b *Budget) Tree() *memory.Budget { return b.tree }

// Pool returns a pool of that budget.
func (b *Budget) Pool(u memory.Use) *memory.Pool { return b.tree.Pool(u) }

// Resize applies a new size of the heap.
func (b *Budget) Resize(heap int64) { b.tree.Resize(heap, b.tree.Hard()) }

// Hold adds to the memory of the streams in memory.
func (b *Budget) Hold(bytes int64) {
	b.Pool(memory.MemoryStreams).Add(bytes)
	b.divide()
}

func (b *Budget) divide() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.review()
}

// review follows each change of the sizes. The caller holds the lock.
func (b *Budget) review() {
	const ceiling = 64 << 20
	floor := b.ShardFloor(512 << 10)
	b.judge()
	share := int64(1) << (bits.Len64(uint64(min(max(memory.ShardQueues.Of(b.Free())/b.shards, floor), ceiling))) - 1)
	if old := b.share.Swap(share); old != 0 && old != share {
		b.wake() // a shard may wait because of the old limit
	}
	full := b.Pool(memory.Streams).Enforced() && b.Free() == 0 && b.Pool(memory.Outbound).Used() > b.tree.Heap()/4
	if was := b.outboundFull.Swap(full); was && !full {
		b.wake()
	}
}

// OutboundFull reports whether the queues of connections have taken all free memory of a container. Consumers and gets then wait
// until the loops have written the queues or closed their readers. Pausing clients does not stop the requests that were already read.
func (b *Budget) OutboundFull() bool { return b.outboundFull.Load() }

// Free returns the memory that nobody uses at present.
func (b *Budget) Free() int64 { return b.tree.Free() }

// Left returns the memory that streams in memory and the state leave.
func (b *Budget) Left() int64 {
	state, _ := b.tree.State()
	return max(b.tree.Heap()-b.Pool(memory.MemoryStreams).Used()-state, 0)
}

// needed returns the memory that the rest of the server needs.
func (b *Budget) needed() int64 { return min(memory.ServerNeeds.Of(b.tree.Heap()), b.tree.Heap()/2) }

// least returns the memory that streams in memory must leave under a hard limit. It is small if the operator has set max_memory_store.
func (b *Budget) least() int64 {
	heap := b.tree.Heap()
	if b.Pool(memory.MemoryStreams).Enforced() {
		return min(memory.DefaultReserve.Of(heap), b.needed()) + b.tree.ForReplication()
	}
	return min(memory.ExplicitReserve.Of(heap), b.needed())
}

// rejectsMessages reports whether even streams in memory with max_bytes must reject messages.
func (b *Budget) rejectsMessages() bool {
	return b.Pool(memory.Streams).Enforced() && b.Left() < b.least() && !b.holdsLittle()
}

// Headroom returns the bytes by which followers may still grow. It ends well after leaders begin to reject growth, so only a server
// that was down, or whose limit was lowered, uses it up.
func (b *Budget) Headroom() int64 {
	if !b.Pool(memory.Streams).Enforced() {
		return math.MaxInt64
	}
	used := b.Pool(memory.MemoryStreams).Used() + b.Pool(memory.Streams).Used() + b.Pool(memory.StreamState).Used()
	return b.tree.Heap() - b.least()/2 - used
}

// Exhausted reports whether streams in memory and the state leave only what the rest of the server needs.
func (b *Budget) Exhausted() bool { return b.Left() < b.needed() && !b.holdsLittle() }

// holdsLittle reports whether streams in memory may grow although the state is full.
func (b *Budget) holdsLittle() bool {
	return b.tree.Hard() && b.Pool(memory.MemoryStreams).Used() < b.tree.Heap()/32
}

// Inbox returns the default size of the messages that may wait for a shard.
func (b *Budget) Inbox() int64 { return min(b.share.Load(), 32<<20) }

// Output returns the size of a shard's undelivered messages at which its consumers and gets wait.
func (b *Budget) Output() int64 { return b.share.Load() }

// Fetched returns the memory that the consumers of a shard keep for messages from disk. More consumers make smaller reads, and the
// page cache has the rest.
func (b *Budget) Fetched() int64 { return min(b.Output(), 16<<20) }

// Decoded returns the size of the chunks that one read may decode for the cache of its stream.
func (b *Budget) Decoded() int { return int(b.share.Load() / 4) }

// Window returns the largest window of flow control. A client that stops reading leaves so many
// bytes in the server.
func (b *Budget) Window() int64 { return memory.FlowWindow.Of(b.Free()) }
