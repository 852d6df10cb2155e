// Package websocket translates between the bytes of a protocol and the frames of a
// WebSocket connection.
//
// # Words
//
// A frame has a header and a payload. Data frames form messages; the concatenated payloads of all messages are the stream
// that a protocol parser reads. Control frames (ping, pong, close) may come between the fragments of a message. A packed
// message is compressed by permessage-deflate.
//
// # Ownership
//
// A Reader, a Writer and a Handshake belong to the loop of their connection. An idle
// connection holds neither a buffer nor a compressor: both come from pools and go back
// at the end of a message.
//
// # Invariants
//
//	I1  The stream does not depend on where the raw bytes are cut.
//	I2  Data that precedes a protocol violation is read before the violation is reported.
//	I3  Nothing is allocated for a length that a peer only announces.
//
// # Limits
//
//	control frame     125 bytes of payload
//	packed message    9/8 × MaxPayload + 7 MiB, or PackedMax. It is unpacked piece by piece, so its content has no limit.
//	waiting pongs     answersMax; older pings are answered by the answer to newer ones
//	request           RequestMax bytes
//
// # Sources
//
// RFC 6455 (frames, handshake), RFC 7692 (permessage-deflate), and nats-server 2.15 for
// texts, statuses and close codes.
package websocket
