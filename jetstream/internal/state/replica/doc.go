// Package replica is the stored state of one stream on this server. It knows nothing about clients.
//
// # Words
//
//	entry    the configuration of a stream or consumer, as the catalog of the engine stores it
//	journal  the place where a stream writes its records; Journal is the one for the local log
//	stored   a stream that has data on this server and is not served
//
// # Ownership
//
// Any goroutine may encode and read entries. A Journal and the functions that take assets of the
// engine run on the shard of the stream, or before the shards start.
//
// # Format
//
// An entry is the byte EntryVersion followed by JSON. An asset whose entry has a later version or
// unknown fields is offline, and its data stays unchanged.
package replica
