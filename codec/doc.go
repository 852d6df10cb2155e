// Package codec parses and encodes frames of the NATS client protocol.
//
// # Words
//
// A frame is a control line with, for PUB, HPUB, MSG and HMSG, the payload
// behind it. The line is a verb, blanks and arguments. A header block opens a
// payload: a status line, "Key: value" lines and an empty line.
//
// # Ownership
//
// No function of this package does I/O, takes a lock or keeps a slice. Frames
// and header values alias the bytes from which they were parsed; encoders
// append to a slice of the caller. A Parser belongs to the goroutine that reads
// its connection.
//
// # Invariants
//
//	I1 The frames of a stream, and the error that ends it, do not depend on how
//	   the stream is cut.
//	I2 An error is raised at the first byte that makes it certain, after all
//	   frames before that byte.
//	I3 The fast path answers as the slow one or not at all.
//	I4 A byte is scanned a bounded number of times, however it arrives.
//	I5 A limit is applied before the bytes it limits are waited for.
//	I6 Parsing and encoding allocate nothing; an error may.
//
// # Two paths
//
// ahead.go and fast.go parse the frequent verbs, if the frame is complete and written as
// client libraries write it. Package tokenscan finds the tokens, for publishes with vector instructions. parser.go parses
// everything else. It has a table of verbs, phases that resume after a cut, and
// the tolerant grammar of nats-server 2.15.4: any case, several spaces and
// tabs, LF instead of CRLF, text after PING.
//
// # Where the reference is not followed
//
// In a few places, nats-server's result depends on how reads cut the stream;
// here the result is always the one for an uncut stream. A CR among the
// arguments removes their last byte. (In nats-server the CR itself may
// disappear instead, if the stream is cut there.) An HMSG line from a client is
// an unknown operation at its LF. (In nats-server it counts as an empty
// publish, if it is not cut and CRLF follows.)
//
// # Sources
//
// The running reference server; the NATS client protocol documentation; ADR-4
// (headers).
package codec
