package consumer

import (
	"cmp"
	"maps"
	"slices"

	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/store"
)

// pendingSet counts and indexes the pending messages of the stored state. It decides nothing about them: the consumer does.
type pendingSet struct {
	*environment
	count         int // messages that wait for an acknowledgement, without spent ones
	repeated      int // those among them that were delivered more than once
	spent         int // messages that have reached MaxDeliver and still hold interest
	*pendingIndex     // emptyPendingIndex while nothing is pending
}

// pendingIndex has the pending messages in several orders.
type pendingIndex struct {
	order seqQueue
	again redeliveryQueue
	due   dueHeap // deadlines of pending messages

	recipients recipients

	hashes deliveryHashes

	unsent int                   // pending messages whose only delivery was taken back
	resent map[store.Seq]attempt // such messages that are in transit again
	copied map[store.Seq]bool    // the newest delivery had several receivers, see undelivered
	// skippedAck is the highest cumulative acknowledgement that has left an earlier message pending.
	skippedAck store.Seq
	// postponed is the time to which expire has last moved the deadline of a delivery in transit.
	postponed int64
	// deadlineScan is the result of lastDeadline, and the value of Clients.used for which it holds.
	deadlineScan struct{ latest, used int64 }
}

// Consumers share emptyPendingIndex, so that an idle one needs little memory. It is never changed.
var emptyPendingIndex pendingIndex

// open makes the pending index ready for changes.
func (ps *pendingSet) open() {
	if ps.pendingIndex == &emptyPendingIndex {
		ps.pendingIndex = new(pendingIndex)
	}
}

// reset empties the set, but not the stored state.
func (ps *pendingSet) reset() {
	*ps = pendingSet{environment: ps.environment, pendingIndex: &emptyPendingIndex}
}

// countStored counts the messages of the stored state. The set must be empty.
func (ps *pendingSet) countStored() {
	ps.state.Each(func(p store.PendingMessage) bool {
		if p.Time == spentTime {
			ps.spent++
			return true
		}
		ps.count++
		if p.Deliveries > 1 {
			ps.repeated++
		}
		return true
	})
}

// add stores a message after its first delivery.
func (ps *pendingSet) add(p store.PendingMessage) {
	p.Time = deliveryTime(p.Time)
	ps.state.Put(p)
	ps.count++
	ps.open()
	ps.order.push(p.Stream)
}

// redelivered records a further delivery of p, the first message in the redelivery queue.
func (ps *pendingSet) redelivered(p store.PendingMessage, now int64) {
	ps.again.dropFirst()
	ps.again.remove(p.Stream)
	delete(ps.copied, p.Stream)
	if p.Deliveries == 1 {
		ps.repeated++
	}
	p.Deliveries++
	p.Time = deliveryTime(now)
	ps.state.Put(p)
	ps.await(&p)
}

// remove settles a message in the stored state, and removes it from the index.
func (ps *pendingSet) remove(p store.PendingMessage) {
	ps.state.Settle(p.Stream)
	if p.Time == spentTime {
		ps.spent--
		return
	}
	ps.count--
	if p.Deliveries > 1 {
		ps.repeated--
	} else if p.Deliveries == 0 {
		ps.unsent--
	}
	delete(ps.resent, p.Stream)
	delete(ps.copied, p.Stream)
	ps.again.remove(p.Stream)
	if len(ps.due) > 2*ps.count+keepMax {
		ps.rebuildDue()
	}
	if ps.order.len() > 2*ps.count+keepMax {
		ps.rebuildOrder()
	}
}

// sort builds the order of the messages from the stored state: by their first deliveries, or else by their sequences.
func (ps *pendingSet) sort(byDelivery bool) {
	if ps.count == 0 {
		return
	}
	all := slices.DeleteFunc(ps.state.AllPending(nil), func(p store.PendingMessage) bool { return p.Time == spentTime })
	if byDelivery {
		slices.SortStableFunc(all, func(a, b store.PendingMessage) int { return cmp.Compare(a.Delivery, b.Delivery) })
	}
	ps.open()
	ps.order = seqQueue{}
	for _, p := range all {
		ps.order.push(p.Stream)
	}
}

// lowest returns the first pending message.
func (ps *pendingSet) lowest() (store.PendingMessage, bool) {
	for ps.order.len() > 0 {
		if p, ok := ps.state.Pending(ps.order.peek()); ok && p.Time != spentTime {
			return p, true
		}
		ps.order.pop()
	}
	return store.PendingMessage{}, false
}

func (ps *pendingSet) rebuildOrder() {
	kept := ps.order.seqs[:0]
	for _, seq := range ps.order.seqs[ps.order.head:] {
		if p, ok := ps.state.Pending(seq); ok && p.Time != spentTime {
			kept = append(kept, seq)
		}
	}
	ps.order.seqs = kept
	ps.order.head = 0
}

// repeat queues a pending message for another delivery, before all new messages.
func (ps *pendingSet) repeat(seq store.Seq) {
	ps.open()
	ps.again.add(seq)
}

// await schedules the next delivery of a pending message.
func (ps *pendingSet) await(p *store.PendingMessage) {
	if len(ps.due) > 2*ps.count+keepMax {
		ps.rebuildDue()
	}
	ps.due.push(due{ps.deadline(p), p.Stream})
}

// deadline returns the time at which a pending message is delivered again.
func (ps *pendingSet) deadline(p *store.PendingMessage) int64 {
	return nanos.Add(waitStart(p), ps.cfg.wait(p.Deliveries))
}

func (ps *pendingSet) rebuildDue() {
	if len(ps.due) > 0 {
		ps.due = ps.due[:0]
	}
	if ps.count == 0 {
		return
	}
	ps.state.Each(func(p store.PendingMessage) bool {
		if !ps.again.has(p.Stream) && p.Time != spentTime {
			ps.due.push(due{max(ps.deadline(&p), ps.postponed), p.Stream})
		}
		return true
	})
}

// lastDeadline returns the latest deadline of the pending messages. It includes NAK delays, progress reports and
// deliveries before a restart. It scans the messages only if used, the time of the consumer's last use, has changed.
func (ps *pendingSet) lastDeadline(used int64) int64 {
	ps.open()
	scan := &ps.deadlineScan
	if scan.used == used {
		return scan.latest
	}
	scan.used = used
	scan.latest = 0
	ps.state.Each(func(p store.PendingMessage) bool {
		if p.Time != spentTime {
			scan.latest = max(scan.latest, ps.deadline(&p))
		}
		return true
	})
	return scan.latest
}

// cool frees the memory that only a consumer in use needs.
func (ps *pendingSet) cool() {
	ps.compact(4 * keepMax)
	if ps.count+ps.spent == 0 {
		ps.pendingIndex = &emptyPendingIndex
	}
}

// compact frees the memory that a much larger number of pending messages has left, beyond room for spare messages.
func (ps *pendingSet) compact(spare int) {
	if max(cap(ps.due), cap(ps.order.seqs), len(ps.hashes)/2) <= 8*ps.count+spare {
		return
	}
	ps.due = append(dueHeap(nil), ps.due...)
	ps.rebuildOrder()
	ps.order.seqs = append([]store.Seq(nil), ps.order.seqs...)
	ps.forgetRecipients()
	ps.recipients = recipients{slices.Clone(ps.recipients.first), maps.Collect(maps.All(ps.recipients.again))}
	ps.again.shrink()
	ps.hashes.shrink(ps.state.Delivered().Delivery, 2*ps.count+spare/2)
	ps.state.Shrink()
}
