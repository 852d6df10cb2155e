package host

import "peregrine/jetstream/internal/base/port"

// Fence sets a fence on all routes and returns its number. Item.Fence then identifies the messages that were sent before their senders
// could know of later subscriptions. answered, if not nil, runs on the shard once no such message can still arrive on a route.
func (st *Stream) Fence(answered func()) uint64 {
	number := st.fence.Load() + 1
	done := func() {}
	if answered != nil {
		done = func() { st.shard.Post(answered) }
	}
	if namespace, ok := st.handle.Account.Namespace.(port.FencedNamespace); ok {
		number = namespace.Fence(done)
	} else {
		done()
	}
	st.fence.Store(number)
	return number
}

// InterestSyncs is that of port.FencedNamespace. It is constant on a server without routes.
func (st *Stream) InterestSyncs() uint64 {
	if namespace, ok := st.handle.Account.Namespace.(port.FencedNamespace); ok {
		return namespace.InterestSyncs()
	}
	return 0
}

// fenceOf returns Item.Fence for a message that arrives now. Any goroutine may call it.
func (st *Stream) fenceOf(in *port.Incoming) uint64 {
	next := st.fence.Load() + 1
	if in.Fence != 0 {
		return min(in.Fence, next)
	}
	return next
}

// CountBacklog adds messages that wait outside the backlog to its size, or removes them.
func (st *Stream) CountBacklog(bytes int64) { st.shard.addBacklog(&st.backlog.size, bytes) }
