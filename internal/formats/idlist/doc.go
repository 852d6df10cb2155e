// Package idlist encodes lists of message ids, which let a stream recognize the retry of a message that it has removed.
//
// # Format
//
// An element of a list has three uvarints, sequence | time | length of the id, and then the id.
//
// No header value has a line break, so an id that begins with one is not a publisher's. Releases before 0.5 never match such an id:
//
//	copy     "\r\nC" | hash of the content u64 | Nats-Msg-Id | hash of the origin u32 | hash of the position u32 | 1 if sourced, or 0
//	losses   "\r\nL" | a list of store.Queries.Losses; its sequence and its time are 0
//
// In a data directory and in a restore point, lists are the attributes of hidden consumers, in the order of their keys. Such a consumer
// has the entry of a source with the name Index. If its delivered stream sequence is not 0, the stream has saved all ids up to that
// sequence. Otherwise its lists have only the ids of messages that were removed already. Lists may overlap.
package idlist
