// Package commitlog makes records durable: one append-only log per disk, written by one
// committer for every stream, consumer and raft group on it, so that thousands of them
// share one sync.
//
// # Words
//
//	owner      a stream, consumer or raft group. Each record has an owner and a kind.
//	           Records that an owner appends one after the other may become one record
//	           (Batch.Extend).
//	batch      the records of one write. It is committed when it is synced; with a sync
//	           interval, when it is written or staged.
//	staged     copied to a mapped file, which survives the end of the process (staging.go)
//	segment    one preallocated file, reused when no owner needs its records. Under a light
//	           load it is filled with zeros beforehand, which makes syncs faster (prewrite.go).
//	round      early checkpoints of one owner after the other, under a light load (reuse.go)
//	rest       a time without load, in which the log returns its disk space (size.go)
//	position   segment number and offset
//	tail       the end of the log
//	damage     a range that was on disk and cannot be read any more
//	epoch      the time between two openings
//
// # Ownership
//
// Writers (shards) append from any goroutine. They share core, a state machine without
// clock, goroutine or I/O, behind one mutex. The mutex is held while records get their places and
// headers, and never during I/O. A writer copies its payloads afterwards, unless they are small or
// staged, and the write of a batch waits for these copies. Step does one write, Prepare one piece of work on segment files. Start
// runs each of them on a goroutine; a simulation calls them itself, and Tick instead of a
// timer. After Start, small batches are written asynchronously (async.go). Payloads are borrowed
// until Append returns, and are hashed before the lock is taken.
//
//	Append ─▶ open batch ──(flight is back)──▶ flight ──write, sync──▶ Committed
//	   │ no room                                 Prepare: next segment
//	   └──▶ ErrFull … Room
//
// A batch closes when the sync of the batch before it returns. Only on a slow disk, it may wait briefly (pace.go). Append
// answers ErrFull when the batch is full or the log has reached LiveBytesMax, and publishers
// are then not read. Urgent batches, which help the log to shrink, are accepted beyond that.
//
// # Invariants
//
//	I1 Committed positions only grow. Everything before one is on disk (with a sync
//	   interval: written or staged).
//	I2 A batch is written only after the batch before it is on disk (with a sync
//	   interval: after that was written; a segment begins after the segment before it
//	   is on disk). So a crash can tear one batch, or one interval.
//	I3 Bytes on disk are written once: a batch starts at a block of its own.
//	I4 A segment's file is reused only when no owner needs a position in it or before
//	   it, and after the metadata say so.
//	I5 Segment headers and metadata are there twice, and one copy changes after the
//	   other. The second copy is valid and on disk before the first one changes, also
//	   after a crash or a failed sync. The exception is a failed sync in the repair of
//	   a header. A file with a segment's name is complete.
//	I6 Everything that Open replays is on disk before Open returns.
//	I7 Data that a record refers to (Direct) is on disk before the record is written,
//	   also with a sync interval. So every replayed reference is good. direct.go has the two ways.
//	I8 When a Forget is done, no file holds a record from before it, except for files
//	   in quarantine.
//	I9 A segment gets no zeros once it is active, until it is free again.
//
// Every build asserts I1 to I4, I8 and I9, and that staging keeps I7 (assertions.go). Only a power cut shows what is on disk, so
// tests check the rest. I5: TestTwoCrashesLeaveAValidCopy and TestFailedSyncAndCrashLeaveAValidCopy. I6: TestCrashAtEveryCall, which
// cuts the power again after the recovery. The syncs of I7: TestCrashAtEveryCall and TestMutants of package engine.
//
// # Format, version 1
//
// All numbers are little-endian, sums are xxh64. format.go has each shape.
//
//	meta           │ metadata │ metadata │                     4 KiB each
//	seg-NNNNNN.log │ header │ header │ batch │ batch │ … │      4 KiB each
//	batch          │ header 64 B │ record │ record │ … │ padding to 4 KiB │
//	record         │ header 32 B │ payload │ zeros to 8 B │
//	staging        with a sync interval, until a clean end: the two newest batches
//	quarantine/    files kept as evidence
//
// Padding is zeros to the end of the device's sector. The rest of the block may keep its earlier
// content, and has no meaning.
//
// Every sum begins with the binding of log identity and segment number, and with the
// offset. So flipped bits, stale blocks from an earlier use of the file and misdirected
// writes do not verify. A record names the sum of the record before it. The first record of
// a batch names a seed instead, which is made of the batch's epoch and of the end of the log
// before the batch. The header of a batch says where the log ended before it (prev, chain)
// and how much was synced when it was written (synced). The header of a segment says how much
// was synced when it was made, and which segment was being written then.
//
// # Recovery
//
// Open follows the links from batch to batch. Where no batch links to the tail, it looks at
// all valid batches further on. The gap is damage if anything proves that more had been
// synced: one of those batches, the header of a later segment, the metadata (which name the
// end of the log at a clean end and at its last opening) or the caller's Proof. The damaged
// range is fenced. Replay, the report and ErrDamaged tell of it, at each Open until
// DamageNoted. Valid records behind it that chain up to the next batch are still delivered. A
// missing segment file is damage, too, if the segment had been written to: the next segment,
// made when it was half full, names it, and before that the metadata do. Without such proof
// the last write was cut short: its valid beginning is kept and the log ends there. Batches
// that an earlier recovery cut off are recognised, because a later epoch began before them. An
// idle log writes an empty batch (settles), so that damage to its last batch can be told from a
// write cut short, even after a kill. Staged records that continue the log at its end are then
// written to their places and replayed.
//
// # While it runs
//
// A Scrub reads the full segments that are still needed, a piece at a time. A damaged segment,
// or one with a bad copy of its header, is reported as at an opening and is not repaired: its
// owners still have the data, and are asked for checkpoints as if the log were full. When no
// owner needs the segment any more, its file moves to quarantine. The scrub leaves out the
// segment that is being written, and the metadata, which every new segment writes again.
//
// # Failure
//
//	failed write or sync   The log stops for good and says so. It never retries.
//	full disk              New segments wait. When the active one is full, Append answers
//	                       ErrFull until there is room (Retry). So does a write without space.
//	files are removed      Verify notices that, and Restore writes them again.
//	crash, kill -9         Everything committed is there, in order, once.
//	process dies between
//	write and sync         Open writes the unproven tail again and syncs it.
//	both metadata bad      They are rebuilt from the segments, and that is reported.
//	both headers bad       The file is identified by its first batch. If that is bad, too,
//	                       the file moves to quarantine/ and its range is damage.
//	a header or metadata
//	written elsewhere      Noticed at once, because they are read back: the log stops. The exception
//	                       is a copy that Open rewrites with the same bytes.
//	last batch destroyed
//	after a kill, before
//	the log settled        Treated as a write cut short, and reported as that if any part of
//	                       it is recognisable: nothing on disk proves that its sync had
//	                       returned, unless a checkpoint does (Options.Proof).
//
// # Using it
//
// Replay delivers records from before an owner's checkpoint, too: ignore them. Call
// Owner.Need after each checkpoint, so that segments can be reused. Checkpoints should carry
// Report.Identity. A forwarded record is replayed after newer records: it says where the same
// record is now, and changes nothing else.
package commitlog
