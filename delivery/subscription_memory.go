package delivery

// subscriptionBytes is about the memory of a subscription with its place in the interest, apart from its texts.
const subscriptionBytes = 400

// subscriptionsAssured is the number of subscriptions that a client gets however many the others have. It needs some for
// requests, and to read streams.
const subscriptionsAssured = 16

func (sub *Subscription) memory() int64 {
	return int64(subscriptionBytes + 2*len(sub.Subject) + len(sub.Queue) + len(sub.SID))
}

// HasMemoryFor reports whether the client may have n further subscriptions, see HubOptions.SubscriptionBytes.
func (c *Client) HasMemoryFor(n int) bool {
	h := c.Dispatcher.hub
	limit := h.opts.Load().SubscriptionBytes
	return limit == 0 || len(c.Subs)+n <= subscriptionsAssured || h.subscribed.Load()+int64(n)*subscriptionBytes <= limit
}

// countSubscribed adds to the memory of the client's subscriptions.
func (c *Client) countSubscribed(bytes int64) {
	c.subscribed += bytes
	c.Dispatcher.hub.subscribed.Add(bytes)
}
