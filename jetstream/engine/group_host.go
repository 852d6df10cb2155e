package engine

import (
	"time"

	"peregrine/internal/base/memory"
	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// A groupHost is all that a Group may ask of its shard and its engine. Beside its host, a group uses only its own StreamAsset
// and ConsumerAssets. The files group*.go are on one side of this boundary, and the files replicator*.go on the other.
// The rest of the engine only calls methods of Group. TestGroupBoundary checks that.
//
//	Shard ─▶ replicator ─▶ Group ─▶ groupHost (shardHost) ─▶ Shard, Engine
//
// Only the shard's goroutine may call a method, unless its comment says otherwise.
type groupHost interface {
	hostSteps
	hostLog
	hostCatalog
	hostDisk
	hostMemory
}

// hostMemory is the memory budget as a group sees it.
type hostMemory interface {
	pool(memory.Use) *memory.Pool
	headroom() int64 // the bytes of memory by which followers may still grow
}

// hostSteps schedules the work of a group.
type hostSteps interface {
	now() int64 // the time of this step, Unix nanoseconds
	closing() bool
	failed() bool
	checkOwner()
	logf(format string, args ...any) // any goroutine
	raft() *raft.Shard

	ring()                // asks for another step at once
	wakeAt(at int64)      // asks for a step at a time
	advanceSoon(*Group)   // asks for a call of Group.advance
	enqueue(*StreamAsset) // the store may have a job
	stopExpiry(*StreamAsset)
	postpone(st *StreamAsset, f func()) // until the store is no longer paused

	submit(run, finish func()) // run runs on a worker, and finish on the shard afterwards
	runJob(*StreamAsset, *store.Job)
	runScrub(*StreamAsset, *store.Job, *store.Scrub)
}

// hostLog is the commit log as a group sees it.
type hostLog interface {
	// appendRecord logs a record of raft, and returns its mark. size is that of the record before it was made short.
	appendRecord(g *Group, kind commitlog.Kind, head, body []byte, directs []directChunk, size int) Mark
	takesShortEntries() bool
	isLoneOnSlowDisk(previous *Mark) bool
	latency() time.Duration // of a small synced write; 0 on a fast disk
	// holdEntries keeps lingering entries back during this step, and asks for a step at a time.
	holdEntries(until int64)
	// proposeLazily proposes an entry whose record may wait for later ones, if all records before it may.
	proposeLazily(replica *raft.Replica, piece []byte) (raft.Index, error)
	syncedMark() Mark
	// paced reports whether a quiet stream is active on the server.
	paced() bool
	// progress is Engine.Progress.
	progress() uint64
	// positions returns the end of the shard's records, and the position up to which the log is on disk.
	positions() (end, synced commitlog.Position)
	// logWaits reports whether the log has no room, and may need the stream's records to be freed.
	logWaits(*StreamAsset) bool
	// newLogReader returns a function that reads and decrypts records, which are borrowed. Any goroutine.
	newLogReader() func(commitlog.Position) (commitlog.Kind, []byte, error)
	noteErasure() // the log has to overwrite its records so far
	wipe(*StreamAsset)
}

// hostCatalog keeps the lists of streams and consumers.
type hostCatalog interface {
	register(*ConsumerAsset) // gives the consumer its local number
	unregister(*ConsumerAsset)
	saveConsumer(*ConsumerAsset)
	saveMeta(st *StreamAsset, meta []byte)
	saveLoss(*StreamAsset) // the replica has lost state
}

// hostDisk tells where the files of a group are, and how much room they have. Any goroutine may call its methods.
type hostDisk interface {
	files(ID, *StreamOptions) store.Files
	newMessages(ID, *StreamOptions) (*store.Messages, error)
	diskFull() bool
	diskSpace() (free, reserve int64)
	// sizeLimits returns the largest size of a block, and that of a segment of the log, which is 0 for the default.
	sizeLimits() (block int, segment int64)
}

// directChunk is a chunk of a given size that the log writes before the record that refers to it.
type directChunk struct {
	chunk *store.Direct
	bytes int
}

// entryMemory is the memory for entries that the groups of a shard share, so that an idle group has none.
type entryMemory struct {
	buffers  [][]byte
	scratch  []byte
	short    []byte // for the short form of an entry
	captured int    // bytes of records in this step's turns
}

// These bound the unused buffers for entries.
const (
	buffersMax       = 256
	largeBuffers     = 4 // the first ones may be large
	smallBufferBytes = 16 << 10
)

// buffer returns memory for an entry.
func (m *entryMemory) buffer() []byte {
	n := len(m.buffers)
	if n == 0 {
		return make([]byte, 0, 512)
	}
	b := m.buffers[n-1]
	m.buffers[n-1] = nil
	m.buffers = m.buffers[:n-1]
	return b
}

// trim returns the size of the buffers that may be large. If memory is scarce, it frees large ones.
func (m *entryMemory) trim(scarce bool) int {
	bytes := cap(m.scratch) + cap(m.short)
	for _, b := range m.buffers[:min(len(m.buffers), largeBuffers)] {
		bytes += cap(b)
	}
	if scarce && bytes > entryBytes/2 {
		*m = entryMemory{captured: m.captured}
		return 0
	}
	return bytes
}

func (m *entryMemory) recycle(b []byte) {
	if n := len(m.buffers); b != nil && n < buffersMax && cap(b) <= 2*entryBytes && (n < largeBuffers || cap(b) <= smallBufferBytes) {
		m.buffers = append(m.buffers, b[:0])
	}
}
