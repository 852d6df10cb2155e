// Package migrate copies the streams and consumers of accounts from a running server to a running Peregrine. It is a
// client of both.
//
// # Words
//
//	source    the server or cluster that has the streams; it may be nats-server or Peregrine
//	target    the Peregrine that gets them
//	round     one look at all streams of the source, after which the copies are brought up to date
//	loss      state that the copy is known to lack; it needs Options.AcceptLoss
//	doubt     state that may differ; it needs Options.AcceptLoss too (doubts.go)
//	pause     no stream and no consumer of the source has changed for Options.Quiet
//
// # Steps
//
//	follow    in rounds: copy new messages, remove deleted ones           migrate.go, copy.go, read.go
//	complete  at the pause: add the consumers; the target serves the copy   copy.go, consumers.go
//	compare   read both sides again                                         compare.go
//
// A plan (plan.go) has the consumers and the positions of sources, and names what cannot be copied. Pending messages come from
// a snapshot, or are derived from acknowledgements (pending.go, acks.go). nats-server as the target gets an archive (archive.go).
//
// A copy is a restore that stays open (package feed). So the target serves a stream only when the stream is complete,
// and drops an incomplete one by itself.
//
// A cutover (cutover.go, group.go) causes the pause itself; see decision 42:
//
//	prepare   follow, and verify the copied messages                        bulk.go, verify.go, publishes.go
//	close     prove that the source has no clients; complete and compare    client_check.go, cut.go, use.go, record.go, mqtt.go
//	commit    record the decision, and open; or else undo                   journal.go, cleanup.go
//
// A rehearsal also asks the target about the users of the live clients (clients.go), and records its losses (losses.go).
//
// # Ownership
//
// One goroutine at a time works on a copy. Each open feed has a further goroutine, which keeps the feed alive.
//
// # Invariants
//
//	I1 The source gets only requests that read. It gets no consumer, because a consumer would take the messages of a
//	   work queue, and keep those of a stream with interest retention. The lookups of a cutover (ids.go) are publishes that
//	   every stream refuses.
//	I2 A stream of the target is deleted only if the target is not the source, and the stream is an unused copy or
//	   Options.Replace is set.
//	I3 A copy is completed only if it has as many messages as the source.
//	C1 A cutover runs Open only if the state file says committed, and Undo only if it says closing.
//	C2 It commits only if neither side has a client, and the source has acknowledged no message since the cut.
package migrate
