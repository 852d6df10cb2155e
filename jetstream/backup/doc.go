// Package backup converts streams to archives and archives to streams, and sends archives
// through the API.
//
// # Words
//
// An archive is a sequence of bytes with the stream's state, its consumers and its messages.
// A chunk is the part of an archive in one message of the API. The receiver answers each
// chunk. The window is the number of bytes that may be sent without an answer.
//
//	messages ─▶ Writer ─▶ chunks ─▶ Sender ─▶ deliver subject … a file … ─▶ Reader ─▶ stream
//	                                  ▲ answers, time
//
// # Ownership
//
// A Writer or Reader belongs to one goroutine, which may wait, so it must not be a shard. A
// Sender has no clock and does not wait.
//
// # Format
//
// Version 2, an S2 stream of: NATSARC1, then entries: uvarint length of the name, varint
// timestamp in nanoseconds, uvarint sequence, uvarint size of the header, uvarint size of
// the payload, name, header, payload. The entries are state.json, then consumers/<name>,
// then the messages by sequence with their subject as the name, and finally an entry of
// zeros. The sizes in an archive may be forged, so memory is allocated only as bytes arrive.
// Skippable S2 chunks before the first entry have the ids of removed messages. Other readers ignore them.
//
// Version 1 is read only, see old.go.
//
// # Sources
//
// nats-server 2.15.4 writes version 2, servers up to 2.14 version 1.
package backup
