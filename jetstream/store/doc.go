// Package store keeps the messages of one stream (Messages) and the state of one consumer
// (ConsumerState), in memory or in files.
//
// # Words
//
//	record      a message as it is written to disk
//	chunk       records that are written, checked, compressed and encrypted together
//	block       a run of sequences in one file; open while it takes messages, sealed
//	            afterwards
//	columns     the index of a block: for each sequence an offset, a subject and the
//	            distance to the subject's message before
//	checkpoint  the durable state of a stream at one position of the log
//	garbage     files without needed messages, which the next checkpoint removes
//	dead        bytes of removed messages in blocks, which compaction frees (Reclaim)
//	erased      removed, with its bytes overwritten
//	lost        should be there and cannot be read
//	unavailable cannot be read now; neither removed nor lost
//
// # One engine
//
// Messages is the same code in memory and in files: blocks with columns in memory, a B+
// tree of subjects (count, first, last), a set of missing sequences and a wheel of
// deadlines. In files, written chunks may leave memory and are read again when needed.
//
//	Append ─▶ record in the open chunk ─▶ log (the same bytes)
//	              │ chunk full                 │ synced: PubAck
//	              ▼                            ▼
//	          write job ─▶ block file     checkpoint ─▶ Log.Need
//
// In a flood, messages of middle size take the way of large ones, but several of them share a chunk (shared.go).
//
// A large message (Files.DirectBytes) is written once: it gets a chunk of its own with a
// place in the block's file, and the log gets a reference to it. Before the log writes the
// reference, it writes and syncs the chunk, with the file's name (Direct). Until then the
// chunk stays in memory and nobody reads its place. Streams that are compressed or
// encrypted, logs without this ability and disks that are almost full use plain records.
//
// # Ownership
//
// One goroutine owns a Messages or a ConsumerState. It never waits: jobs write files (Work,
// Job.Run, Finish), one at a time, on any goroutine. Time and randomness are passed in. One
// exception: Load reads a message from disk at once if it is not in memory. A View lets a Picker
// or a Reader read it on another goroutine instead. The memory of records never changes after it was
// written, so readers need no lock.
//
// Messages has four layers. Each embeds the one before it, and its parts point only to their own layer:
//
//	blockStore      knows where the records are (I4, I6, I7)
//	  blockFiles    owns the files of blocks: names, opening, places,       blockfiles.go, reserved.go
//	                garbage and reservations
//	  chunkCache    keeps chunks and columns in memory                      cache.go
//	  flusher       writes chunks by jobs                                   flush.go
//	  directWriter  lets the log write chunks                               direct.go, shared.go, entry.go
//	Queries         loads messages, and adds and removes none (I5)
//	  searcher      finds and counts matching messages                      search.go, scan.go, find*.go
//	Writer          stores and removes messages, applies limits (I1, I8)
//	  expiry        removes messages by age and TTL                         expire.go, expire_jumps.go
//	  replayer      applies the records of a log, a leader or a Pin         journal.go
//	Messages        maintains the files (I2, I3)
//	  Checkpointer  writes and reads the state                              checkpoint.go, state.go
//	  Compactor     rewrites blocks                                         compact.go, reclaim.go
//	  Repairer      finds damage, and replaces or gives up messages         scrub.go, patch.go
//
// A stream in memory has only the parts of Queries and Writer. Every read of a block goes through a blockSource (blockfolder.go).
//
// Below the layers, internal/format has records and chunks, and internal/consumerstate has a consumer's state without its files.
// aliases.go declares their public types, so other packages import only this one.
//
// # Reading
//
// The page cache is the cache of stored bytes. The heap has only the newest chunks, popular ones, and those that were costly to decode.
//
//	the owner, for one record      mapping of a sealed block                 disk.go
//	a get that must not wait       page cache, if the pages are there        peek.go
//	consumers and other gets       page cache, on a reader goroutine         picker.go, whole_chunks.go
//	backups, scrubs, replicas      past the page cache                       reader.go, scrub.go, pin.go
//
// # Cost
//
// The cost of a query follows its answer: a search tries a scan and the subject tree in turn, see
// search.go. The stream counts its work in steps (Steps). A long call lets its owner do other work
// in between (Pace, Offload); the stream is Paused meanwhile.
//
// # Invariants
//
//	I1 A stream is a function of the log: replay from a checkpoint gives the same
//	   stream. Limits are applied again by the replay and are not logged.
//	I2 A checkpoint becomes durable after the log has committed its position.
//	I3 Files that a durable checkpoint refers to are not changed or removed before the
//	   next checkpoint is durable in both copies. Only a state that this process wrote
//	   counts as durable, not one that it read.
//	I4 The set of missing sequences is exactly the sequences without a message between
//	   the first and the last message.
//	I5 The last message of a subject is exact; its first may be a lower bound.
//	I6 A file name is used for one content: a file that a crash left unfinished is
//	   never continued.
//	I7 A chunk that a reference in the log names is on disk, and stays until a
//	   checkpoint behind the reference is durable. Replay uses it without reading it.
//	I8 Messages that are stored together are all there after a replay, or none.
//
// Every build asserts I2, I8, and the cheap parts of I3, I4 and I6 (assertions.go). Builds tagged invariants assert all (invariants.go).
//
// # Format
//
// Version 1. Numbers are little-endian, sums are xxh64, sizes of files and chunks
// are multiples of 4 KiB. A stream has a random identity that all sums depend on.
//
//	<stream>/state.a, state.b      checkpoint, twice       appendState
//	<stream>/<block>.<gen>.blk     chunks of one block     internal/format
//	<stream>.partial               progress of a catch-up  partial.go
//	<stream>/quarantine/           unknown files, and evidence of damage
//	<folder>/<consumer>.a, .b      consumer, twice         ConsumerState.encode
//
//	block    ┌ chunk ────────┬ chunk ────────┬ columns ──┬ chunk ─┬ columns ──┐
//	chunk    │ head 64 │ payload, compressed, encrypted │ zeros to 4 KiB │
//	record   │ head 32 │ subject │ header │ payload │ sum │
//
// The file of a consumer has version 2 while its state has attributes, see internal/consumerstate. The state of a stream has
// version 2 while it has losses, see losses_record.go.
//
// The head of a chunk has block, generation and codec, and sums of itself, of its place in
// the file and of its payload. So a stale or misdirected chunk is noticed. Compaction
// writes the next generation of a block, or merges small neighbours into one block, which
// begins with its first live message. The state holds everything but messages and columns.
// It names the place of every chunk, so data behind those places does not exist. A restart
// reads the state, the columns, and the chunks behind the newest columns.
//
// A write job reserves its part of a file when it is made, and chunks that are put
// directly meanwhile go behind it: a crash may leave holes in a file. Replay puts a
// reference into the block that the reference names, and makes that block if necessary. The
// small messages around it may then be in another block than before. A growing block gets
// its columns in parts: a new part replaces the parts before it that are no larger. A
// sealed block has one part. Removals are in the log and in the set of missing sequences;
// blocks hold no tombstones.
//
// Encryption: each stream has a random key, which the state holds under the operator's
// key. Chunks, columns and states are encrypted with random nonces. The next checkpoint
// takes over another operator key, and a stream in the clear is rewritten when it gets its
// first key.
//
// # Adding a piece to a consumer's state
//
// Every copy of a state is one value, a ConsumerChange, from Whole to Replace. AppendRecord and Replay pass the same value
// as bytes. So checkpoints, replicas, forced recovery, backups, migrations and exports need no change for a new piece.
//
//  1. Make the piece an Attribute. Give it a key in jetstream/consumer/attributes.go. Rewound in that file keeps the
//     piece, unless you list the key there.
//  2. Call SetAttribute and Attribute where you use the piece. Commit logs it with the other changes.
//  3. Turn the piece on by a key "peregrine.*" in the consumer's metadata, or add its option to hasOwnState in
//     internal/commands/migrate. In a cluster the option needs a feature level, because an older leader stores an unknown
//     attribute and does not act on it.
//
// A new field changes the stored format: it needs a new kind of record and a new version of the file, all in
// internal/consumerstate/record.go. A field of PendingMessage also needs room in pending_set.go there. The tests named
// TestWholeState* set every field by reflection, and fail where a copy loses one.
//
// # Replicas
//
// A follower applies the records of its leader with ReplayFrom. A replica that lags gets the
// records of a Pin, see CatchUp and Overlap. The state of a replicated stream ends with an attachment, so
// that one write stores messages and consumers of the same moment. Freeze is the checkpoint of
// a stream in memory. A replica replaces damaged messages by those of its peers, see patch.go
// and refill.go. entry.go and reserved.go write the large messages of an entry only once. remains.go is for a replica whose log has lost records.
//
// # Failure
//
//	a write or sync fails      The stream stops: changes answer ErrStopped, reads go
//	                           on. The failed change may be in the log: whether it
//	                           happened is open until the next start. If the log has
//	                           failed, reads end before it, see HideUnsynced.
//	a block cannot be read     The call answers ErrUnavailable, and may be repeated. Compaction
//	now                        waits for the next Trim. A replica stops within a removal, and
//	                           reloads. Other streams continue, see prepare.go.
//	a read finds damage        Files.ReadFailed receives it. Without replicas, the error is also
//	                           ErrUnavailable until a scrub has decided, see failure.go.
//	one state is bad           The other copy is used, the next checkpoint writes both.
//	both states are bad        Open answers ErrCorrupt and changes nothing.
//	columns are bad            They are made again from records.
//	records are bad            They are lost: Load answers ErrCorrupt, LoadNext a
//	                           LostError. Counts leave them out, and checkpoints
//	                           remember them. No older message takes their
//	                           place, see losses.go.
//	a file is unknown          It moves to quarantine.
//
// In a bad chunk in the clear, records whose own sums are good are not lost. They move to a
// new file, and the old file goes to quarantine. Open finds damage in the chunks that it
// reads, Scrub in all. Losses that Scrub finds are logged, because limits count the
// messages that are there. Messages in a damaged part of the log are lost, too (LogDamaged).
//
// # Sources
//
// Behaviour: nats-server 2.15. Archive of a snapshot: its V2 format. Removal by limits is
// the same; a purge's Keep leaves exactly so many messages.
package store
