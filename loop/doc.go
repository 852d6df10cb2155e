// Package loop runs connections on a few event loops.
//
// # Words
//
// A loop is one goroutine with one poller. A connection belongs to one loop for life.
// A turn is the work that follows one event: a read or a mailbox drain, the frames in
// it, their deliveries, and finally the flush. A chunk is a piece of outbound memory,
// a Shared a reference-counted payload. Staged output is for connections of other
// loops; it is collected until the turn ends. The backlog is output for the loop's own
// connections that no turn had time to write yet.
//
// # Ownership
//
// Only the connection's loop uses its parser, handler, outbound queue and timers. The
// fields that other loops may use are in one block of Conn and are atomic. The right
// to write to the socket is called the baton (see direct.go). The owner has it
// whenever the outbound queue is not empty. Any loop may take it while the socket is
// idle, and no loop after the close.
//
// # Path of bytes
//
//	readable ─▶ ReadBuffer ─▶ Handler.Data ─▶ Loop.Queue(target) ─┐
//	                                                              ▼ end of turn
//	                     same loop: one writev ◀──────────────────┤
//	    other loop, socket idle: one write from here ◀────────────┤
//	    other loop, else: chunks change owner through the mailbox ┘
//
// With many loops, the owners write all of a wide fan-out (spread.go).
//
// # Invariants
//
//	I1  Bytes queued for one connection by one loop reach it in that order. A message
//	    that is queued in parts may take its place as late as its last part (parts.go).
//	I2  Messages that are in a loop's mailbox when it sees an event are handled
//	    before the bytes of that event are parsed. So a PONG that a client has
//	    received proves that earlier messages are ahead of later ones.
//	I3  The outbound queue of a connection is empty or its baton is held.
//	I4  A descriptor is closed only by the holder of the baton, who is the owner.
//	I5  At most one write per destination and turn.
//	I6  A producer over a limit stops being read; nothing it sent is dropped. If its
//	    output ends meanwhile, its handler can still have the input (drain.go).
//
// # Limits and what full means
//
//	outbound queue  Limits.PendingMax: the connection is a slow consumer and is
//	                closed; from Limits.StallSoft on its producers are slowed
//	mailbox         mailboxMax nodes per pair of loops: the sending
//	                connection stops being read until half is drained
//	large frames    a part of Config.Memory for all incomplete ones: further senders wait, and
//	                stalled ones are closed (inbound.go)
//	socket buffers  under a hard memory limit, a socket without a reservation counts as
//	                full (socket_memory.go)
//	one read        readBufferSize bytes, bulkReadSize of large payloads, less if
//	                they take long to handle
//	one turn        parseTime for the handler or a task, turnTime for writing:
//	                the rest waits until other connections had their turns (turn.go).
//	                A message for very many receivers is queued in parts (parts.go)
//	one round       hangUpsMax connections whose input has ended: tasks close the others
//	a wide flood    while quiet clients wait for processors, its publisher is paused for a
//	                part of the time (pace.go)
//	a loop's load   bounds.load bytes in its mailbox and backlog: the connections
//	                that cause more stop being read until half is written
//
// # TLS
//
// Conn.StartTLS puts crypto/tls between the socket and the handler; tls.go says
// how. Handshakes run on workers, records are opened and sealed on the loop.
//
// # Engines
//
// An Engine does the I/O of one loop: loop/epoll and loop/uring on Linux, loop/gnet on all
// platforms. It asks the loop for a buffer before it gives it data, and writes the bytes
// that the loop gives it. It never sees a frame. An engine that is also a BatchWriter
// writes to many sockets at once (together.go). The engines for Linux poll instead of
// sleeping while a client sends one request right after the other (poll.go), while two
// clients exchange requests and replies (relay.go), or as Config.BusyPoll says (busypoll.go).
package loop
