// Package storeimport converts the folder of a stopped nats-server into a data directory of Peregrine. With the
// same steps, Export turns the replicas of a member of a Peregrine cluster into a directory for a single server
// (export.go, export_plan.go), and Restore makes such a directory of a backup (restore.go).
//
// # Steps
//
//	plan     read configurations, indexes and consumers; check the free space     plan.go
//	         convert MQTT sessions to two further streams                           mqtt.go
//	         in a cluster, record what the member knew, and check its raft logs     member.go
//	create   the engine makes empty streams, and consumers with their positions   catalog.go
//	fill     for each stream: write the messages, read them back, apply limits    fill.go, verify.go
//	check    the engine opens the result as a start would                         catalog.go
//	commit   write the record and rename the folder                               convert.go
//
// Messages go straight to their block files, without the commit log. That is safe because nothing
// reads the folder before the commit, and an interrupted import begins again with an empty one.
//
// # Ownership
//
// Streams are planned and filled in parallel, each by one goroutine. The callbacks of Options are
// called one at a time.
//
// # Invariants
//
//	I1 The files of nats-server are only read.
//	I2 After a crash at any point, the imported folder is either missing or complete.
//	I3 The commit needs that no data was lost, or Options.AcceptLoss, and that nats-server's folder has
//	   not changed meanwhile.
//	I4 Memory for messages is bounded: a few blocks for each of at most largeMax streams. Subjects,
//	   gaps and consumers take memory as they do in the server.
//
// # Format
//
// The result is an ordinary data directory (package engine) with a storedir.Record. The entries of its
// catalog have version 1, which every later server reads.
package storeimport
