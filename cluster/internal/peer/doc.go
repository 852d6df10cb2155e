// Package peer carries the frames of replicated JetStream between the servers of a cluster. It implements peers.Network.
//
// Routes cannot carry these frames: a full stream stops the reading of a route, and the answers that would make room
// would wait behind its messages. So each pair of servers has four more connections, one for each lane. They use the
// cluster port, the loops for links, and the TLS and logins of routes. Servers with several loops for links have as many
// connections for entries, and the sender's shard chooses one.
//
// # Words
//
//	process   one run of a server; its id is the server_id in INFO
//	session   the lanes between two processes; they are reported together, and they end together
//
// # Handshake
//
// A server with lanes announces them in the INFO of its routes. A server that has dialled a route also dials the
// lanes, with the same login. If both servers do that at once, the session of the lower process id stays.
//
//	dialler                                      cluster port
//	(TLS)                                   ◀─▶  (TLS)
//	                                        ◀──  INFO {…}
//	CONNECT {login, lang, "lane": hello}    ──▶  package route checks the login
//	                                        ◀──  LANE {hello}, or -ERR '…'
//	length u32, little-endian | frame       ◀─▶  …
//
// Each hello offers a number of connections for entries, and the lower number counts. The dialler opens the further ones
// after the first answer, so a release that offers none never sees them.
//
// A server of another cluster gets both answers, so both sides know the other's standing.
//
// Frames of part 0 belong to this package: a sign of life, and the cluster that a server has joined.
//
// # Ownership
//
// A lane belongs to its loop, apart from its queue, which has a lock. Network.mu guards the sessions, and is held during
// Handler.Connected and Closed. A frame takes only locks of its own lane: lane.calling is held during Handler.Receive, and a
// session takes that lock of all its lanes to begin and to end. The methods that a handler may call take neither
// Network.mu nor lane.calling. Each attempt to connect has a goroutine.
//
// # Limits and what full means
//
//	a frame                 peers.FrameBytesMax: the session ends before the frame gets memory
//	the queue of a lane     4 to 32 MiB, or 2 MiB while memory is scarce: Send returns false, and Handler.Room follows
//	the queues for entries  32 MiB or 2 MiB together; half of that is divided evenly, and half is common
//	the receiver            the lane is not read
//	a silent lane           package detector ends the session after 10 s, or after 2 s if the server answers
//	no route to the server  the session ends after 6 s, or at once if a reload has removed the URL
package peer
