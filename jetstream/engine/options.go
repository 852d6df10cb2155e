package engine

import (
	"cmp"
	"errors"
	"io"
	"math"
	"time"

	"peregrine/internal/base/memory"
	"peregrine/internal/base/step"
	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/store"
	"peregrine/jetstream/store/seqset"
)

// An ID is the number of a stream or consumer in a data directory. It is never
// reused. The asset's log records have the same owner number.
type ID uint64

// Callers test for these errors with errors.Is.
var (
	// ErrCorrupt means that data in the directory is damaged; the text names the
	// place.
	ErrCorrupt = errors.New("engine: corrupt")
	// ErrLogLost means that the commit log is missing or belongs to another
	// directory. Changes since the last checkpoints are lost with it.
	ErrLogLost = errors.New("engine: the commit log is not the one of this directory")
	// ErrKey means that none of the given keys can decrypt the directory.
	ErrKey = errors.New("engine: wrong encryption key")
	// ErrVersion means that a later version of the engine has written the
	// directory, or a record. It is never damage.
	ErrVersion = store.ErrVersion
	// ErrClosing refuses new work while the engine closes.
	ErrClosing = errors.New("engine: closing")
)

// Options of an engine.
type Options struct {
	// Shards is the number of goroutines that own streams. The default is 1.
	Shards int
	// CPUs has a CPU for each of the first shards, to which Start pins that shard.
	CPUs []int
	// BusyPoll is the time after its last work for which a pinned shard polls instead of sleeping.
	BusyPoll time.Duration
	// Workers is the number of file jobs that run at the same time. Jobs mostly wait
	// for the disk, and syncs that wait together share one commit of the file
	// system's journal. The default is 16. With 1, streams are also opened one after
	// the other.
	Workers int
	// Log configures the commit log.
	Log commitlog.Options
	// Keys encrypt the catalog and the records in the log. The first key encrypts
	// new data; the others can decrypt old data. Without keys nothing is
	// encrypted.
	Keys []store.Key
	// Stream returns the options for opening a stream in the catalog. meta is
	// the stream's meta. nil opens all streams with the zero value. Limits and FirstSeq
	// count only if a crash has cut the records of a stream's creation.
	Stream func(id ID, meta []byte) StreamOptions
	// Consumer returns the keys for a consumer's files.
	Consumer func(id, stream ID, meta []byte) []store.Key
	// DiskReserve is the disk space in bytes that is reserved for deletions,
	// acknowledgements and checkpoints. If less is free, Shard.DiskFull returns true.
	// The default is 256 MiB, but at most a twentieth of the disk; 4 MiB on small disks.
	DiskReserve int64
	// RoomBytes, if set, points to the size of the data that the directory may hold. The log,
	// blocks and garbage then take only a small part of that size, and a log without load
	// shrinks; see Engine.SetRoom.
	RoomBytes *int64
	// SpareBytes is the size of a file that only reserves disk space. If something else has
	// filled the disk, the file shrinks to make room for deletions and acknowledgements.
	// The file takes at most a twentieth of RoomBytes. The default is no such file.
	SpareBytes int64
	// Memory returns the bytes of memory of which the streams in files may use about a
	// third. Any shard calls it, often. The default is no limit.
	Memory func() int64
	// Budget, if set, counts the memory of streams, caches and raft.
	Budget *memory.Budget
	// Headroom, if set, returns the bytes of memory by which followers may still grow. Any shard calls it.
	Headroom func() int64
	// StateChanged gets each change of the State of all streams. Any shard calls it, and it must not block. It may be nil.
	StateChanged func(by State)
	// ScrubRate is the number of bytes per second that are read in the background,
	// to find damage before it matters. The default is 4 MiB; a negative value turns
	// this off.
	ScrubRate int64
	// ScrubRest is the time between two rounds. The default is an hour.
	ScrubRest time.Duration
	// Damaged, if set, is called on the goroutine of a shard for damage that a round or a reader
	// has found, once for each block file. Messages that are lost through it may follow in a call
	// without Errors. For damage of the log, checkpoints were requested that make the damaged records unnecessary.
	Damaged func(Damage)
	// Unavailable, if set, is called on the goroutine of a shard after an I/O error in a read of a stream's blocks,
	// at most once a minute for each shard.
	Unavailable func(stream ID, err error)
	// Random is the source of keys and identities. The default is crypto/rand.
	Random io.Reader
	// Scheduler is for simulations. If it is set, the engine starts no goroutine and reads no
	// clock: Start adds actors to the scheduler, and Close waits in it. With the same Random
	// and the same order of steps, the engine then writes the same bytes.
	Scheduler step.Scheduler
	// Salvage is for tools that only read, on an overlay.Overlay, and never start the engine. Groups
	// then also apply the entries that they do not know to be committed, and the streams in
	// quarantine are opened, too.
	Salvage bool
	// Logf, if set, receives messages for operators.
	Logf func(format string, args ...any)
}

func (o Options) withDefaults() Options {
	if o.Shards <= 0 {
		o.Shards = 1
	}
	if o.Workers <= 0 {
		o.Workers = 16
	}
	o.ScrubRate = cmp.Or(o.ScrubRate, 4<<20)
	if o.ScrubRest <= 0 {
		o.ScrubRest = time.Hour
	}
	if o.Memory == nil {
		o.Memory = func() int64 { return math.MaxInt64 }
	}
	if o.StateChanged == nil {
		o.StateChanged = func(State) {}
	}
	if o.Damaged == nil {
		o.Damaged = func(Damage) {}
	}
	if o.Unavailable == nil {
		o.Unavailable = func(ID, error) {}
	}
	if o.Logf == nil {
		o.Logf = func(string, ...any) {}
	}
	if o.Log.Logf == nil {
		o.Log.Logf = o.Logf
	}
	o.Log.Scheduler = o.Scheduler
	if o.Stream == nil {
		o.Stream = func(ID, []byte) StreamOptions { return StreamOptions{} }
	}
	if o.Consumer == nil {
		o.Consumer = func(ID, ID, []byte) []store.Key { return nil }
	}
	return o
}

// parallel returns the number of goroutines that may open streams or replay records.
func (o *Options) parallel() int {
	if o.Scheduler != nil {
		return 1
	}
	return o.Workers
}

// Damage describes data on disk that differ from the data written.
type Damage struct {
	ID     ID // stream or consumer; 0 for the catalog and the log
	Errors []error
	Lost   []seqset.Range // messages that can no longer be read
}

// StreamOptions are the storage options of one stream.
type StreamOptions struct {
	// Memory streams have no files, no log records and no entry in the catalog.
	Memory bool
	// Options are the store's options. The engine sets Log. Limits count only
	// for a new stream; an existing one has stored its limits.
	Options store.Options
	// Compress, Keys, FlushBytes, DirectBytes and CacheBytes are described in
	// store.Files. Without DirectBytes, the engine decides by size and load; see directChoice.
	Compress    bool
	Keys        []store.Key
	FlushBytes  int
	DirectBytes int
	CacheBytes  int
}

// A Report is the result of Open.
type Report struct {
	Log *commitlog.Report
	// Fresh means that there was no catalog, so the directory is new.
	Fresh bool
	// Clustered means that the directory has had groups, and so has format version 2.
	Clustered bool
	// Streams and Consumers are the numbers of opened streams and consumers.
	Streams, Consumers int
	// Replayed is the number of log records that were applied.
	Replayed int
	// Stores has the reports of streams in which problems were found.
	Stores map[ID]*store.Report
	// Lacking names the streams that may lack messages from a damaged range of the log.
	// The damage was found now, or while the stream could not be opened. Messages that
	// later records mention are marked as lost; no record mentions the newest ones.
	Lacking []ID
	// Broken has the errors of streams and consumers that could not be opened.
	// Their files stay unchanged.
	Broken map[ID]error
	// Unknown is the number of log records whose owner is not in the catalog.
	Unknown int
	// Quarantined names the folders that are not in the catalog and were moved to
	// quarantine.
	Quarantined []string
	// Revived names the streams that Options.Salvage has found in quarantine.
	Revived []ID
}
