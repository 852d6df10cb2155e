// Package reads describes reads of messages from disk, so that shards do not wait for the disk.
//
// A shard fills a Job and gives it to the root package, which calls Job.Run on a reader goroutine.
// A job touches only its own fields and the files of its views.
package reads
