package delivery

import (
	"math/bits"

	"peregrine/internal/base/memory"
	"peregrine/sublist"
)

// subscriptionBytes is about the memory of a subscription with its place in the interest, apart from its texts.
const subscriptionBytes = 400

// subscriptionsAssured is the number of subscriptions that a client gets however many the others have. It needs some for
// requests, and to read streams.
const subscriptionsAssured = 16

func (sub *Subscription) memory() int64 {
	return memory.OfSubject(sub.Subject) + int64(subscriptionBytes+len(sub.Queue)+len(sub.SID))
}

// HasMemoryFor reports whether the client may have n further subscriptions, see HubOptions.SubscriptionBytes.
func (c *Client) HasMemoryFor(n int) bool {
	h := c.Dispatcher.hub
	limit := h.opts.Load().SubscriptionBytes
	if len(c.Subs)+n <= subscriptionsAssured && c.subscribed < 2*subscriptionsAssured*subscriptionBytes {
		return h.memory.Pool(memory.Subscriptions).AdmitsLittle()
	}
	more := int64(n) * subscriptionBytes
	return (limit == 0 || h.subscribed.Load()+more <= limit) && h.memory.Pool(memory.Subscriptions).Admits(more)
}

// countSubscribed adds to the memory of the client's subscriptions.
func (c *Client) countSubscribed(bytes int64) {
	c.subscribed += bytes
	c.Dispatcher.hub.subscribed.Add(bytes)
}

// cacheOptions sizes the subject cache of a loop. Under a hard limit, all caches together reserve a 32nd of the heap.
func (h *Hub) cacheOptions() sublist.CacheOptions {
	o := sublist.CacheOptions{Go: func(f func()) { go f() }}
	if h.memory.Hard() {
		const entryBytes, entriesMin, entriesMax, pointersEach = 1 << 10, 256, 32 << 10, 16
		entries := min(max(h.memory.Heap()/32/int64(len(h.dispatchers))/entryBytes, entriesMin), entriesMax)
		o.Entries = 1 << (bits.Len64(uint64(entries)) - 1)
		o.Pointers = pointersEach * o.Entries
		h.memory.Pool(memory.Fixed).Add(int64(o.Entries) * entryBytes)
	}
	return o
}
