package host

import "slices"

// A consumer makes one round trip for each batch of messages. If its pull requests and acknowledgements waited behind a
// flood of publishes, it would get one batch while the publishers store everything that they have in flight. So in a
// replicated stream with a long queue, consumer work (requests, timers, reads and deliveries) overtakes publishes. It
// overtakes no other request, and keeps its own order. A step-down request does the same.
//
// A delivery also waits for the commit of all earlier publishes. So while the server is short of CPU and a consumer lags,
// the stream is paced: publishes wait in the backlog while pacedRecords are uncommitted.

// pacedRecords is about one batch of a stock client's consumer. A round of replication is still cheap relative to that many messages.
const pacedRecords = TurnItems

// A queue counts as long once it reaches this many items or bytes.
const overtakeItems, overtakeBytes = 2 * TurnItems, TurnBytes

func (i *Item) forConsumer() bool {
	return i.Kind == ItemAck || i.Kind == ItemPull || i.Kind == ItemFlow
}

// overtakes reports whether the item need not wait for earlier publishes.
func (i *Item) overtakes() bool {
	if i.Kind == ItemCall {
		return i.request.call.Kind.Urgent
	}
	return i.forConsumer() && !(i.stream.grouped && i.stream.overlap.Shares(i)) // two servers have to agree on the items that each has taken
}

// yields reports whether the work of consumers may overtake the item.
func (i *Item) yields() bool {
	return i.Kind == ItemPublish || i.Kind == ItemNumbered || i.Kind == ItemSource
}

// priority says how an item may change places with others of its stream in a long queue.
type priority uint8

const (
	inOrder    priority = iota // it neither yields nor overtakes
	yielding                   // a publish
	overtaking                 // it passes the publishes directly before it
)

func (i *Item) priority() priority {
	switch {
	case i.yields():
		return yielding
	case i.overtakes():
		return overtaking
	}
	return inOrder
}

// onlyYields reports whether a task has items, all of which yield.
func (t *task) onlyYields() bool {
	return len(t.items) > 0 && !slices.ContainsFunc(t.items, func(i Item) bool { return !i.yields() })
}

// overtakes reports whether a task need not wait for earlier publishes.
func (t *task) overtakes() bool {
	if len(t.items) == 0 {
		return t.urgent || t.work.ForConsumer()
	}
	return !slices.ContainsFunc(t.items, func(i Item) bool { return !i.overtakes() })
}

// paced reports whether the stream keeps few publishes uncommitted.
func paced(st *Stream) bool {
	return st.grouped && st.shard.busy() && st.Leads() && st.leader.ConsumerLags()
}

// holdsPublishes reports whether publishes have to wait for a commit, or for the disk.
func holdsPublishes(st *Stream) bool {
	return (st.asset != nil && st.asset.Backlogged()) || (paced(st) && st.replica.Uncommitted() >= pacedRecords)
}

// queueIsLong reports whether tasks may overtake in the stream's backlog.
func queueIsLong(st *Stream) bool {
	return (st.grouped && st.Backlog() > 0 && st.Backlog() >= min(overtakeBytes, st.shard.backlogMax()/2)) || paced(st)
}
