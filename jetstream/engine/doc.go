// Package engine keeps the streams and consumers of one data directory: it connects
// their stores to the commit log of the disk, so that stored data is durable and is
// there again after a restart.
//
// # Words
//
//	shard       one goroutine, the streams that it owns, and their consumers
//	step        one round of a shard
//	mark        the number of log records that a shard has written; the durable mark
//	            is the number of those that are committed
//	asset       a stream or a consumer
//	job         work with files that a store hands out and a worker does
//	catalog     the list of streams and consumers, each with bytes (meta) that only
//	            the application understands
//	sweep       compaction and checkpoint that return a stream's disk space, see reclaimer
//	doomed      deleted, but with files that are still there
//	group       the local replica of a replicated stream with its consumers, see Group;
//	            group_state.go has its states
//	end marker  a record that proves a group's earlier records complete, see endMarker
//	tail        a file with log records of an asset that could not be opened
//
// # Ownership
//
// A Shard owns all state of its streams. The engine calls the application (App) on
// the shard's goroutine, and the application uses StreamAsset.Messages and
// ConsumerAsset.State directly. Other goroutines use Ring and Do. Workers run jobs, and
// make and remove folders. All shards share the catalog, which has a lock. Step is all
// that a shard does, and it uses neither clock nor goroutine: Start calls it in a loop
// (shell.go), or makes it an actor of a simulation (actors.go).
//
//	         ┌─ shard: Turn ─▶ stores ─┐ records of a step
//	loops ─▶ │  ▲ Durable              ▼            ▲ jobs back
//	         └──┼───────────── commit log ──▶ disk   │
//	            └── committed ─────┘          workers ┘ block files, checkpoints
//
// A shard has parts, each with its own state:
//
//	replicator      runs the groups, which see the shard only as a groupHost   replicator*.go, group*.go
//	earlyWrites     lets other streams overtake large messages                 early.go
//	logPacer        tells the log who waits for a batch                        pace.go
//	quietWatch      of the engine: floods are paced beside a quiet stream      pace.go
//	folderMaker     makes the folders of new streams                           folder.go
//	catalogSaver    writes the catalog's files                                 work.go
//	memoryBalancer  keeps caches within their budgets                          memory.go
//	reclaimer       returns disk space                                         reclaim.go
//	erasures        has erased messages overwritten                            erase.go
//	scrubber        looks for damage                                           scrub.go
//
// # Invariants
//
//	I1 Durable(m) is told only when the log has committed every record up to m. The records of a stream and
//	   its consumers keep their order in the log, and no record overtakes one of the catalog.
//	I2 A stream's folder is made after its entry is durable in the log, and is durable
//	   before the catalog's files have the entry. The folder is removed after the deletion
//	   is committed. So a folder without an entry belongs to nobody, and an entry in the
//	   catalog's files without a folder is damage.
//	I3 A checkpoint begins when the log has taken all records of its asset, and the
//	   position of the checkpoint is the end of those records.
//	I4 The catalog's files hold every change before a committed position. They may
//	   hold later ones: changes are idempotent.
//	   With a sync interval, I2 to I4 wait for data on disk, not only for the commit.
//	I5 A shard always makes progress: when the log is full, it still takes the records
//	   that a checkpoint waits for, and only the application gets no turn.
//	I6 An opening may read files from the page cache that the disk does not have, after
//	   a process whose sync failed. Unless the log was closed cleanly, the engine
//	   releases nothing for a checkpoint until this process has written one itself.
//	I7 The engine changes nothing in a store that is paused in the middle of a call, and
//	   begins no job for it, see Pauser.
//
// # Layout
//
//	lock                              held while open
//	catalog.a, catalog.b              the catalog, twice        catalog.encode
//	log/                              the commit log            package commitlog
//	streams/<id>/messages/            a stream                  package store
//	streams/<id>/messages.tail        its log records, if it could not be opened
//	streams/<id>/messages.partial     the progress of a snapshot that it receives
//	streams/<id>/consumers/<id>.a .b  its consumers, .tail      package store
//	streams/<id>.gone/                a deleted stream that is being removed
//	quarantine/                       files that the catalog does not know
//	quarantine/<id>/entries.tail      the former entries of a stream there, see quarantine.go
//
// An id has 16 hexadecimal digits. With keys, the catalog is encrypted with the
// operator's key, log records with a secret in the catalog, and each store with a key of
// its own. The version in the catalog is that of the whole directory: every change of a
// format below it raises the version, and an older engine then refuses the directory
// (ErrVersion) instead of taking it for damaged. A directory has version 1 until its first
// group is created, and version 2 from then on. Version 2 adds the groups of catalog entries
// (groupEntry), their log records (entryVersion) and the attachments of their states
// (groupCheckpoint). The consumers of a group have no files. A stream can become a group
// in place, see growth. References to shared chunks have no version of their own, because a clean
// stop leaves none to replay. An older engine that finds one does not open its stream. The same
// holds for the short entries of a group (group_direct.go).
//
// # Failure
//
//	the log, the catalog or    All shards stop: changes are refused, Durable does not
//	a new stream's folder      move, reads go on.
//	cannot be written
//	files are removed by       See guard.
//	another program
//	a store fails              That stream or consumer stops, the others go on.
//	a stream cannot be opened  It is reported and left as it is, with its consumers.
//	a group cannot be opened,  It stops, see Group.Err. Damage of its messages, or of
//	or its store fails         log records that it needs, is lost state.
//	both catalogs are bad, or  Open fails.
//	the log is another one
//
// The log records of an asset that cannot be opened move to its tail, so that the log can
// reuse their segments. The records of a store that stopped move when the log needs room.
// The next successful opening replays the tail, and a checkpoint removes it. Records of
// owners that the catalog does not know go to a tail in quarantine.
//
// When a part of the log is damaged, the engine tells every stream whose checkpoint does
// not cover that part. Messages whose existence later records show are lost. A removal
// that was in the damaged part is undone. A stream may also lack its newest messages, and
// then their sequences are used again: Report.Lacking names such streams, nothing names
// the messages. After all of them have written a checkpoint, the log forgets the damage.
// A log that ends before a position in a checkpoint or in the catalog is damaged.
//
// The scrubber of each shard reads all files of its assets in the background, at
// ScrubRate. Stores fence the damage that it finds, and Options.Damaged is called. Files
// under an old key and damaged files are rewritten without a request. The first shard
// also reads the log's full segments: the owners that need a damaged one write
// checkpoints, from memory and blocks, so that only a crash before that loses data.
//
// # Thresholds
//
// A new stream is only in the log for some seconds, or up to two minutes under a load. The log confirms its last write after an idle
// second. The scrubber reads 4 MiB a second, with an hour between rounds, and leaves out the newest log file. Every two seconds the
// guard checks the folders of 64 streams, or of two on an idle server. An erased message is overwritten within 10 to 20 seconds, plus
// up to 5 ms for each stream and consumer.
//
// R is the smaller of max_file_store and the disk, and follows a reload. Blocks are rewritten:
//
//   - under load, if they are over half empty. Empty blocks go when they add up to 16 MiB, or a sixteenth of a large stream;
//   - if less than four times the reserve is free, or removed messages take R/8: once their stream is over an eighth empty. On a
//     nearly full disk, publishers wait for that;
//   - after about three idle seconds, if their stream is over a sixteenth empty. The log shrinks, too.
//
// These parts make up the size of a volume in docs/operations.md. With max_file_store 0, the directory takes less than 256 KiB.
//
//   - log: R/16, between 1.5 MiB and 1 GiB, and 1 to 2 MiB for each shard that is writing. Checkpoints begin at R/32, at the latest at
//     128 MiB. When the log is full, publishers wait
//   - a block file: R/32, between 256 KiB and 8 MiB (64 MiB for large messages); an eighth of max_bytes if that is less, but at least
//     1 MiB
//   - files that wait for their removal: usually up to R/32; as much more as passes through the log during a checkpoint
//   - removed messages in blocks: up to R/8; one block for each stream that removes only its oldest messages
//   - spare: R/20, at most 6 MiB
//   - reserve, which stays free: a twentieth of the disk, between 4 and 256 MiB (an eighth of a disk below 32 MiB)
//
// Publishing resumes when one and a half times the reserve is free. On a disk without a free byte, the server releases seven eighths
// of spare. The default of max_file_store is computed again when it has grown by an eighth. A member of a cluster also counts as full
// when its streams exceed max_file_store by a sixteenth and at least 4 MiB. A full follower catches up if the missing messages fit
// into half of its free space. If it has room only without its old messages, it drops its replica after 5 s, or after 30 s if the disk
// filled at the end of a copy.
//
// # Bytes written
//
// A large message is written once, at the price of two syncs, unless its stream is compressed or encrypted, or less than 256 MiB are
// free:
//
//   - from 256 KiB on: always, unless the stream has no folder yet or the removal of its old files is behind
//   - from 120 KiB on, such as the chunks of an object: after 4 MiB of such messages. With sync_interval, only if the publisher does
//     not wait for each acknowledgement
//   - from 30 KiB on: after 4 MiB of such messages, if the publisher does not wait for each acknowledgement
//   - from 8 KiB on: while 512 KiB of such messages await their acknowledgements in one stream; not with sync_interval
//
// On a slow disk (commitlog.Log.Latency), the first three rules also need an earlier large message that awaits its acknowledgement.
//
// With replicas, messages of 8 KiB or more on average are written once when 256 KiB of them arrive together, and then while that goes
// on. Until the next checkpoint, damage of such a message counts as damage of the log, so the server
// copies the whole replica again.
//
// A sector counts as 4 KiB, unless the device reports a smaller physical_block_size and minimum_io_size in /sys. Smaller sectors also
// need direct I/O on ext4 or XFS, and Linux 6.6. Each write of the log still begins a block of 4 KiB of its own, and the log's sizes
// and metrics count whole blocks. So a directory can move between devices and releases.
//
// Under a light load, the log also fills each new file with zeros once. It then reuses its files, for which it asks one stream or
// consumer after the other for a checkpoint. That begins when the log has 16 MiB, and 1 MiB for each stream and consumer. Slow
// checkpoints make it begin later, at the latest at three quarters of the size for checkpoints under load. An idle server removes the
// files, so the next load fills new ones.
//
// # File systems
//
// Without preallocation, spare holds random bytes; without direct I/O, the log uses the page cache. Linux before 4.20, and 6.15 to
// 6.16.3, may skip the sync of an asynchronous write, so the log makes none there.
//
// # Using it
//
//	e, report, err := engine.Open(disk, engine.Options{Shards: 2})
//	e.Start(func(s *engine.Shard) engine.App { return newApp(s) })
//	…on the shard: seq, err := stream.Messages.Append(&m)
//	               waiting.push(shard.Mark(), reply)   // sent by App.Durable
//	err = e.Close()
package engine
