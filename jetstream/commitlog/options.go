package commitlog

import (
	"errors"
	"time"

	"peregrine/internal/base/step"
	"peregrine/internal/vfs"
)

// Callers test for these errors with errors.Is.
var (
	// ErrFull means that the log accepts no records at the moment. The caller
	// keeps the batch, and tries again after Events.Room.
	ErrFull = errors.New("commitlog: full")
	// ErrStopped is returned by every call after a failed write or sync.
	// Records that were not committed may be lost; only a new Open can tell.
	ErrStopped = errors.New("commitlog: stopped")
	// ErrTooLarge means that no segment has room for the record or batch.
	ErrTooLarge = errors.New("commitlog: too large")
	// ErrGone means that the position is below the oldest one that the owners
	// need.
	ErrGone = errors.New("commitlog: position is gone")
	// ErrDamaged means that the position is in a fenced range, see Damage.
	ErrDamaged = errors.New("commitlog: position is damaged")
	// ErrCorrupt means that a record differs from the one that was written.
	ErrCorrupt = errors.New("commitlog: corrupt record")
	// ErrForeign means that the log is not the one in Options.Expect.
	ErrForeign = errors.New("commitlog: not the log that was expected")
	// ErrClosed is returned by every call after Close.
	ErrClosed = errors.New("commitlog: closed")
)

// Options configures a Log. The zero value is a good default.
type Options struct {
	// SyncInterval is the time between syncs. With 0, a batch is committed when
	// it is on disk. Otherwise it is committed when it is written, and Tick
	// syncs.
	SyncInterval time.Duration
	// StagingBytes, with a sync interval, is the size of a file in which records survive the
	// end of the process until their batch is written. Most records are then committed when
	// Append returns, before Events.Committed, so writers must look at Log.Committed after each
	// Append. 0: no such file.
	StagingBytes int
	// DirectOwnersMax bounds the owners whose Directs are written and not yet synced, because each has an open file. 0: no bound.
	DirectOwnersMax int
	// SettleAfter is the idle time after which the log records on disk that its
	// last batch was synced. Later damage to that batch can then be
	// distinguished from an incomplete write. The default is 1 s; a negative
	// value turns this off.
	SettleAfter time.Duration
	// QueueBytes bounds the records that are collected while a batch is being
	// written. The default is 8 MiB.
	QueueBytes int
	// SegmentBytesMin and SegmentBytesMax bound the size of segment files, which
	// grow with the size of the log. The defaults are 4 MiB and 32 MiB. A larger
	// batch gets a segment of its own, with a quarter to spare unless the disk is tight.
	SegmentBytesMin, SegmentBytesMax int64
	// PressureBytes is the size of the log at which owners that need old
	// segments are asked for checkpoints. A start after a crash usually has to replay that
	// much. The default is 128 MiB.
	PressureBytes int64
	// LiveBytesMax bounds the size of the log; at this size Append returns
	// ErrFull. It also bounds the time of a replay, and the memory of owners that write
	// their data to their own files more slowly than to the log. The default is 1 GiB.
	LiveBytesMax int64
	// ReplayBytes, if set, is the memory that owners have for the records of a replay. It
	// lowers the sizes above, so that a start after a crash needs no more.
	ReplayBytes int64
	// Identity is the random number of a new log. All checksums depend on it.
	// The default comes from crypto/rand.
	Identity uint64
	// Proof, if set, is a position up to which the log was on disk at some
	// time, for example according to a checkpoint. A log that ends before it is
	// damaged, not just incomplete.
	Proof Position
	// Expect, if set, is the identity that the log must have. For another log,
	// or if there is none, Open returns ErrForeign and changes nothing.
	Expect uint64
	// IsolateUnreadable treats blocks that the disk cannot read as damaged.
	// Otherwise Open returns an error, because the next attempt may succeed.
	IsolateUnreadable bool
	// ReadAhead makes Open read the next part of the log on another goroutine while it replays
	// the current one.
	ReadAhead bool
	// Scheduler is for simulations. If it is set, the log starts no goroutine and reads no
	// clock, and ReadAhead has no effect.
	Scheduler step.Scheduler
	// Logf, if set, receives messages for operators.
	Logf func(format string, args ...any)

	sized bool // the sizes come from Within, so batches may be much larger than segments
}

func (o Options) withDefaults() Options {
	setDefault(&o.SettleAfter, time.Second)
	setDefault(&o.QueueBytes, 8<<20)
	setDefault(&o.SegmentBytesMin, 4<<20)
	setDefault(&o.SegmentBytesMax, 32<<20)
	setDefault(&o.PressureBytes, 128<<20)
	setDefault(&o.LiveBytesMax, liveMost)
	if n := o.ReplayBytes; n > 0 {
		o.LiveBytesMax, o.SegmentBytesMax = min(o.LiveBytesMax, n), min(o.SegmentBytesMax, n/8)
	}
	o.PressureBytes = min(o.PressureBytes, o.LiveBytesMax/2)
	o.SegmentBytesMin = max(vfs.AlignUp(o.SegmentBytesMin), segmentHead+vfs.BlockSize)
	o.SegmentBytesMax = min(max(vfs.AlignUp(o.SegmentBytesMax), o.SegmentBytesMin), segmentMax/2)
	o.StagingBytes = min(o.StagingBytes, stagingMax)
	o.ReadAhead = o.ReadAhead && o.Scheduler == nil
	if o.Logf == nil {
		o.Logf = func(string, ...any) {}
	}
	return o
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

// Events receives the events of a Log for one writer. The caller of Step makes
// the calls, one at a time and in order. The methods must not block and must
// not call Append; they should post a message to the shard.
type Events interface {
	// Committed reports that all records before end are committed: on disk, or
	// with a sync interval written.
	Committed(end Position)
	// Room reports that an Append which returned ErrFull may be tried again.
	Room()
	// Checkpoint asks the owner to free segments: it should soon need no
	// records before the given position. It either writes a checkpoint and
	// calls Owner.Need, or forwards the few records that it still needs.
	Checkpoint(owner *Owner, before Position)
	// Stopped reports that the log has stopped. Nothing will be committed any
	// more.
	Stopped(err error)
}

// A Writer appends records to the log. Usually each shard has one. The records
// of a writer stay in order.
type Writer struct {
	log    *Log
	events Events

	// The log's lock guards these fields.
	inOpen   bool // it has records in the collecting batch
	inFlight bool // it has records in the batch that is being written
	waiting  bool // its last Append returned ErrFull
}

// event is a pending call of Events.
type event struct {
	writer   *Writer
	owner    *Owner // for Checkpoint
	position Position
	kind     eventKind
}

type eventKind uint8

const (
	eventCommitted eventKind = iota
	eventRoom
	eventCheckpoint
	eventStopped
)
