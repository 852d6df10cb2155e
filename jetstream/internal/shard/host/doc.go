// Package host runs the streams of one shard of the engine. It takes their work from loops and from
// the controller, divides it into turns, and gives each stream its journal, its output queue and its
// leader. It also answers direct gets.
//
// # Words
//
//	item     one message of a client for a stream
//	batch    the items of one turn of a loop for one shard
//	task     a unit of work of one stream; it runs on a coroutine and can pause
//	backlog  the tasks that wait for the end of a pause, or for a busy group
//	slice    the time for which one stream works before the next one, about 50 µs
//	round    one run of each consumer of a stream that is ready
//
// # Ownership
//
// The shard's goroutine runs this package and owns its state. These files contain the entry points:
//
//	inbox.go, batch.go   loops fill batches and post them; any goroutine posts functions
//	commands.go          the controller creates, changes and deletes streams; restore.go fills them
//	on_loop.go           a loop holds or shares a sleeping shard, and does a little work in its place
//
// In a cluster, package lifecycle decides when a stream has a leader. replica.go defines the interfaces through which a
// turn calls lifecycle. access.go exposes the parts of a shard and a stream that lifecycle uses.
//
//	inbox ─▶ Turn: functions, slices of streams (backlog, items, deliveries), gets, timers ─▶ journals, output queues
//
// # Invariants
//
//	I1 The items of one loop reach a stream in the order in which the loop received them. Only consumer work and step-downs
//	   overtake a flood of publishes, see overtake.go.
//	I2 Every queue is bounded. Reading from clients pauses while the inbox, the queue of gets or their stream's backlog is
//	   full; see verdict.go. Consumers and gets wait while the loops have too much undelivered output. Publishers also wait
//	   while a republish target is full; see backpressure.go.
//	I3 A stream that was idle waits for at most one slice of the busy streams, and for the other streams that were idle; see
//	   schedule.go. A long task pauses, and later work for its stream queues in order; see pause.go.
//	   Finished reads of gets go first, because they hold memory of the whole shard.
//	I4 A task of a replicated stream begins only while its group may propose. A full group or log never blocks a link for
//	   long: it refuses the waiting messages, see refuse.go.
//	I5 Asynchronous work touches its stream only in the Epoch in which it began.
package host
