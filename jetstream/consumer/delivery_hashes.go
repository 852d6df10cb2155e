package consumer

import (
	"errors"
	"time"

	"peregrine/jetstream/store"
)

// The short form of an ack subject names only a stream and a consumer. So an ack also reaches the consumers of these names in
// other domains, and the successor of a deleted stream. The time of the message in that subject tells them apart.

// deliveryHashes has a hash of each recent delivery, at the index of its sequence. So most acks need no read of their message. Its
// length is a power of two.
type deliveryHashes []uint32

// These bound the length of deliveryHashes.
const hashesMin, hashesMax = 16, 1 << 20

func hashDelivery(delivery store.DeliverySeq, seq store.Seq, stored int64) uint32 {
	const odd = 0x9e3779b97f4a7c15
	h := uint64(delivery)*odd ^ uint64(seq)
	h = (h^h>>32)*odd ^ uint64(stored)
	return uint32((h^h>>32)*odd>>32) | 1
}

// add notes a delivery. pending is the number of pending messages.
func (r *deliveryHashes) add(delivery store.DeliverySeq, seq store.Seq, stored int64, pending int) {
	if len(*r) == 0 {
		*r = make(deliveryHashes, hashesMin)
	} else if len(*r) < min(2*pending, hashesMax) {
		*r = append(*r, *r...) // each entry is at both of its possible indexes
	}
	(*r)[int(delivery&store.DeliverySeq(len(*r)-1))] = hashDelivery(delivery, seq, stored)
}

// shrink keeps at least the n deliveries up to last.
func (r *deliveryHashes) shrink(last store.DeliverySeq, n int) {
	old := *r
	size := len(old)
	for size/2 >= max(n, hashesMin) {
		size /= 2
	}
	*r = make(deliveryHashes, size)
	for back := range store.DeliverySeq(size) {
		(*r)[(last-back)&store.DeliverySeq(size-1)] = old[(last-back)&store.DeliverySeq(len(old)-1)]
	}
}

func (r deliveryHashes) has(a *Ack) bool {
	return len(r) > 0 && r[int(a.Delivery&store.DeliverySeq(len(r)-1))] == hashDelivery(a.Delivery, a.Seq, a.Time)
}

// madeUp reports whether a client has constructed the subject itself, to name a message by its sequence. Such subjects have
// a placeholder for the time.
func (a *Ack) madeUp() bool { return a.Time < int64(time.Second) || a.Time%int64(time.Second) == 0 }

// isForNewest reports whether the ack belongs to the newest delivery of a pending message.
func (a *Ack) isForNewest(p *store.PendingMessage) bool {
	return a.Deliveries > 0 && a.Deliveries == p.Deliveries && (a.Deliveries > 1 || a.Delivery == p.Delivery)
}

// isFor reports whether the ack may belong to a delivery of c. It may read the message from disk.
func (a *Ack) isFor(c *Consumer) bool {
	if c.pending.hashes.has(a) || a.madeUp() {
		return true
	}
	var m store.Message
	if c.deadLetters != nil && c.deadLetters.Returned(c.deadLetters.ids[a.Seq], &m) {
		return m.Time == a.Time
	}
	_, settles := c.state.Pending(a.Seq)
	if c.cfg.Ack == AckAll {
		low, ok := c.pending.lowest()
		settles = ok && low.Stream <= a.Seq
	}
	if !settles && a.To == "" {
		return true // it has no effect, so the read is not worth its time
	}
	switch err := c.msgs.Load(a.Seq, &m); {
	case err == nil:
		return m.Time == a.Time
	case errors.Is(err, store.ErrUnavailable):
		return false // the message comes again
	case c.cfg.Ack == AckAll && settles && a.Kind != Naked && a.Kind != Working:
		return false // a message that is gone proves nothing about the earlier ones
	}
	return a.Seq <= c.lastStored() || a.Seq >= returnedFirst
}
