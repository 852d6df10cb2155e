// Package wire defines the formats of numbered publishes, and carries them between a producer and a stream's leader.
// docs/decisions/0039-numbered-publishes.md describes the protocol.
//
//	producer                        leader
//	Hello ────────────────────────▶
//	      ◀──────────────────────── Welcome: the token of this leadership, the id of the result table, credit
//	Batch 7, Batch 8 ─────────────▶ stores the messages and their results in one entry
//	      ◀──────────────────────── Results 7, Results 8, after the commit
//	Batch 9, low 9 ───────────────▶ deletes the results below 9
//
// # Format
//
// The records for one peer and channel form a byte stream, which is cut into frames at any byte. So streams share frames, and a
// message may exceed a frame. Numbers without a size are uvarints; the others are little-endian.
//
//	frame    part u8 | version u8 | channel u8 | bytes
//	record   length u32 | kind u8 | flags u8 | stream | start | attempt | token | number | low | stream credit | peer credit | body
//	message  flags u8 | four lengths | subject | reply | header | payload
//	results  outcome u8 | answer u8 | count | first sequence; a count of 0 is one result, followed by its details
//
// # Invariants
//
//	I1  The records of one stream arrive in their order and at most once. Any record may be lost.
//	I2  Receive never pauses the lane.
//
// Any goroutine may call an Exchange.
package wire
