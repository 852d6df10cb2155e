package host

import (
	"peregrine/internal/base/backpressure"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/state/output"
)

// A stream whose republished messages have filled a queue still serves all work that it has taken. Only its publishers
// wait, as if the stream itself were full. So each queue drains, also in a cycle, and requests and consumers continue.
//
// Any goroutine may call the functions in this file.

// fullQueue is the queue of a stream as a backpressure.Cause.
type fullQueue struct{ *Stream }

// Pressure lasts until the queues have drained, like the backpressure on clients.
func (q fullQueue) Pressure() backpressure.Distance {
	in := &q.shard.inbox
	inboxFull := in.full.Load() && in.msgs.Load() > 0
	backlogFull := q.backlog.size.full.Load() && q.Backlog() > 0
	return backpressure.LocalIf(inboxFull || backlogFull)
}

// overflows reports whether the queue holds twice as much as any sender that obeys backpressure may add.
func (q fullQueue) overflows() bool {
	routes := q.shard.forRoutes()
	return q.exceeds(allowance{routes.inbox + 1, routes.backlog + 1})
}

// publishVerdict is the verdict for a message on a subject of the stream.
func publishVerdict(st *Stream, in *port.Incoming) port.Verdict {
	verdict := st.verdict(in, forWriters)
	if verdict == port.TakenFull {
		in.Sender.WaitFor(fullQueue{st})
	}
	if st.handle.Republisher.Waits() && waitForTargets(st, in) {
		return port.TakenFull
	}
	return verdict
}

// waitForTargets passes the backpressure on a stream's republished messages to a publisher. It reports whether the connection of
// the message has to wait.
func waitForTargets(st *Stream, in *port.Incoming) bool {
	config := st.shard.config
	causes := st.handle.Republisher.Causes()
	for _, c := range causes {
		in.Sender.WaitFor(c)
	}
	watchTargets(st)
	if _, leaf := in.Link(); !in.Linked || leaf {
		return true
	}
	if in.Routed && config.Announcer != nil {
		config.Announcer.Note(announced{st})
	}
	// A route or gateway waits only to protect this server's memory. If it waited for another server, two of them could wait for each other.
	for _, c := range causes {
		switch c := c.(type) {
		case *output.Set:
			return true
		case fullQueue:
			if c.overflows() {
				c.shard.hold(in)
				return true
			}
		}
	}
	return false
}

// watchTargets releases the publishers of a stream, on all servers, when the targets of its republish have room.
func watchTargets(st *Stream) {
	config := st.shard.config
	if !st.targets.Running() {
		st.targets.Start(&st.handle.Republisher, config.Env, func() {
			config.Env.Core.Room()
			config.Announcer.Room()
		})
	}
}

// Dropped is port.Env.Dropped for this stream.
func Dropped(st *Stream, reason string) {
	st.shard.config.Env.Dropped(st.handle.Account.Name, st.handle.Name, reason)
}

// NotServed reports that the stream has dropped an item. A publish that expects no answer is counted as dropped.
func (i *Item) NotServed(reason string) {
	settleUnserved(i, reason)
	_, reply, _, _ := i.Parts()
	if i.Kind == ItemPublish && !i.trial && leader.RefusesSilently(i.stream.handle.Config(), reply) {
		Dropped(i.stream, reason)
	}
}
