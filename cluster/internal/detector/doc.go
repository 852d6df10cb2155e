// Package detector finds the dead connections to other servers. One state for each peer covers its routes, their
// data connections and the lanes of JetStream, and outlives them. The package does no I/O. See decision 44.
//
// # Words
//
//	report    the bytes that the sender has written to and read from each connection; two are sent each second,
//	          unless all bytes have arrived
//	channel   a further connection that carries only reports; it is dialled again when it is silent, which loses nothing
//	filler    a few bytes without a meaning, which a server writes while its peer lacks earlier bytes
//	strike    a report that shows missing bytes, while the receiver would read the connection and has got nothing
//
// # Invariants
//
//	I1  Only strikes and the long silences of silence.go end a connection. A peer that is silent, a sender that writes nothing, a
//	    receiver that does not read, and a line that delivers any byte cause no strike.
//	I2  The sender must have written during the strikes. So a proxy that changes the number of bytes causes only fillers.
//	I3  After a time without reports or without reading, a route gets as much time again, because TCP doubles its pauses.
//	I4  Both servers end the connection, so neither takes its replacement for a duplicate.
//
// # Ownership
//
// Detector.mu guards everything. It is taken last: under it, a Socket or Channel only queues work. Only the first write
// to an idle peer takes it on the path of a message.
//
// # Limits and what full means
//
//	connections of a peer   a report has 4,096; a peer with more is left to the pings
//	channels of a peer      16; the oldest one is closed
package detector
