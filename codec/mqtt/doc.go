// Package mqtt parses the packets that MQTT clients send, and encodes the packets that a server sends.
// It knows the versions 3.1, 3.1.1 and 5. It does no I/O, and it does not allocate for valid input.
//
// # Shape
//
//	type and flags u8 | remaining length, 1 to 4 bytes | variable header | payload
//
// # Ownership
//
// A Packet refers to the bytes that were given to Parser.Next, and is valid as long as those bytes.
//
// # Invariants
//
//	I1  The result does not depend on how the input is split.
//	I2  A packet with a wrong fixed header, or above the size limit, is refused before its body arrives.
//	I3  The Properties and Filters of a parsed packet are well formed, so reading them cannot fail.
//
// The parser checks the form of a packet. The caller checks the meaning of topics and filters.
//
// # Sources
//
// OASIS MQTT Version 3.1.1 and MQTT Version 5.0, chapters 1.5, 2 and 3.
// MQTT V3.1 Protocol Specification, chapters 2 and 3.
package mqtt
