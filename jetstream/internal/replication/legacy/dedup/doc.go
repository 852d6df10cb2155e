// Package dedup stores a publish once that package gate sends twice.
//
// The server of a client sends a publish again if the leader has failed before its answer. The leader notes the
// idempotency key of a publish in the entry that stores or refuses the message, so the next leader knows what has become of it:
//
//	the key is noted                       it gets the acknowledgement or the error of the former leader
//	the key is known not to be noted       the publish is stored now
//	the replica may have missed the note   nothing happens, and the publish gets no answer
//
// The shard of the stream owns all state.
package dedup
