// Package natsstore reads the files in which nats-server 2.10 to 2.15 keeps streams and consumers.
// It never writes.
//
// # Words
//
//	block       a file with the records of a range of sequences
//	record      a message, an erased message or a tombstone
//	tombstone   a record that marks an earlier message as deleted
//	index       the list of a stream's messages, written every few minutes and at a stop
//	finding     something that the operator must know: damage, an unknown file, a trace of a crash
//
// # Ownership
//
// One goroutine at a time uses a Stream. Different streams may be read in parallel.
//
// # Invariants
//
//	I1 A message is returned only if its checksum is right.
//	I2 A message is deleted if the index or a tombstone says so. A removal by a limit leaves no
//	   tombstone, so after a crash the caller has to apply the stream's limits again.
//	I3 Every file and every byte of a block is understood or named in a finding.
//	I4 No size in a file causes an allocation before it is checked.
//
// # Format
//
//	<account>/streams/<stream>/
//	    meta.inf meta.sum meta.key      configuration                  Stream.readMeta
//	    sources.db                      positions of sources           parseSources
//	    msgs/<n>.blk <n>.key            blocks                         ParseHead, unpack
//	    msgs/index.db                   the index                      ParseIndex
//	    msgs/thw.db sched.db            TTLs and schedules, which the messages have too
//	    obs/<consumer>/meta.* o.dat     a consumer                     ParseConsumerState
//	    batches/<hash>/msgs/            an atomic batch before its commit
//	    __new_msgs__/ __msgs__/         new and old blocks during a purge
//	<system account>/_js_/              raft groups of a member        Folder.Cluster, Cluster.Log
//
// Checksums are HighwayHash-64 with the SHA-256 of a name as the key. Keys are described in keys.go.
//
// # Sources
//
// Folders that nats-server 2.10 to 2.15 have written, and their behaviour after a crash.
package natsstore
