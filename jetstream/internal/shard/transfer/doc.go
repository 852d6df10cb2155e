// Package transfer runs snapshots and restores: it moves the archive of a stream between a client
// and a shard.
//
// # Ownership
//
// Each transfer is a job: a coroutine that runs one step at a time through Runtime.Go, beside the
// loops, the shards and the controller. A step may compress and read the disk. It ends when the job
// has to wait for its client, a shard or the controller, and their answer starts the next step. A
// job touches no stream itself. It asks its Source, Target or Admission, and waits for the answer.
//
// Only the methods Take and the watch of a snapshot run on loops. They store an event under a lock
// and wake the job.
package transfer
