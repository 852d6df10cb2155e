package consumer

import (
	"maps"
	"slices"
	"sort"
	"time"

	"peregrine/jetstream/store"
)

// This file tells monitoring who has the pending messages and since when. The stored state cannot: it names no receiver, and a
// progress report or a NAK changes its time. These notes are only in memory, and decide nothing.

// recipients has the connections that have taken the pending messages.
type recipients struct {
	first []firstDeliveries    // ordered by from
	again map[store.Seq]uint64 // the connection of the newest redelivery
}

// firstDeliveries is a run of first deliveries to one connection. It ends where the next run begins.
type firstDeliveries struct {
	from   store.DeliverySeq
	conn   uint64
	time   int64
	needed bool // only set within forgetRecipients
}

// runLength is the longest time of a run, and so the precision of an age.
const runLength = int64(time.Second)

// noteRecipient records the deliveries of s, of which the first n have reached a connection. The pending index is open.
func (ps *pendingSet) noteRecipient(s *span, n uint64) {
	r := &ps.recipients
	conn := s.reader.Receiver()
	if len(r.first)+len(r.again) > 3*ps.count+keepMax {
		ps.forgetRecipients()
	}
	if s.delivery == 0 {
		if r.again == nil {
			r.again = map[store.Seq]uint64{}
		}
		for i := range store.Seq(n) {
			r.again[s.first+i] = conn
		}
		return
	}
	for len(r.first) > 0 && r.first[len(r.first)-1].from >= s.delivery { // these deliveries were taken back
		r.first = r.first[:len(r.first)-1]
	}
	if last := len(r.first) - 1; last < 0 || r.first[last].conn != conn || s.time-r.first[last].time >= runLength {
		r.first = append(r.first, firstDeliveries{from: s.delivery, conn: conn, time: s.time})
	}
}

// runOf returns the run with a first delivery, or nil if that delivery preceded this leadership.
func (r *recipients) runOf(delivery store.DeliverySeq) *firstDeliveries {
	after := sort.Search(len(r.first), func(i int) bool { return r.first[i].from > delivery })
	if after == 0 {
		return nil
	}
	return &r.first[after-1]
}

// forgetRecipients removes the notes about settled messages.
func (ps *pendingSet) forgetRecipients() {
	r := &ps.recipients
	ps.state.Each(func(p store.PendingMessage) bool {
		if run := r.runOf(p.Delivery); run != nil && p.Time != spentTime {
			run.needed = true
		}
		return true
	})
	r.first = slices.DeleteFunc(r.first, func(run firstDeliveries) bool { return !run.needed })
	for i := range r.first {
		r.first[i].needed = false
	}
	maps.DeleteFunc(r.again, func(seq store.Seq, _ uint64) bool {
		p, ok := ps.state.Pending(seq)
		return !ok || p.Time == spentTime
	})
}

// Unacknowledged describes a pending message.
type Unacknowledged struct {
	Seq        store.Seq
	Deliveries uint32
	// Age is the time since the first delivery. After a restart or a change of the leader, it may count from a later delivery.
	Age  time.Duration
	Conn uint64 // the connection or link of the newest delivery; 0: unknown
	Due  bool   // the message waits for its next delivery
}

func (ps *pendingSet) describe(t *transit, p store.PendingMessage, resumed, now int64) Unacknowledged {
	u := Unacknowledged{Seq: ps.shown(p.Stream), Deliveries: p.Deliveries}
	since := min(p.Time, resumed)
	if wasNaked(&p) { // its stored time can precede its delivery
		since = min(ps.deadline(&p), resumed)
	}
	if run := ps.recipients.runOf(p.Delivery); run != nil {
		since = run.time
		u.Conn = run.conn
	}
	if conn, ok := ps.recipients.again[p.Stream]; ok || p.Deliveries != 1 {
		u.Conn = conn
	}
	for _, s := range t.open() { // these have no notes yet
		if s.first <= p.Stream && uint64(p.Stream-s.first) < s.count {
			u.Conn = s.reader.Receiver()
			if s.delivery != 0 {
				since = s.time
			}
		}
	}
	u.Age = time.Duration(max(now-since, 0))
	u.Due = ps.again.has(p.Stream)
	return u
}

// Unacknowledged returns up to limit pending messages, the oldest first, and the number of all.
func (c *Consumer) Unacknowledged(now int64, limit int) (list []Unacknowledged, total int) {
	if c.cfg.Ack == AckNone {
		return nil, 0
	}
	list = make([]Unacknowledged, 0, min(limit, c.pending.count))
	for _, seq := range c.pending.order.seqs[c.pending.order.head:] {
		if len(list) == limit {
			break
		}
		c.msgs.Spend(1)
		if p, ok := c.state.Pending(seq); ok && p.Time != spentTime {
			list = append(list, c.pending.describe(c.transit, p, c.resumed, now))
		}
	}
	return list, c.pending.count
}

// GivenUp returns the number of messages that have reached MaxDeliver, and the time of the last one. Of the time before New, it
// knows only the messages that still hold interest.
func (c *Consumer) GivenUp() (n uint64, last int64) {
	return max(c.givenUp, uint64(c.pending.spent)), c.gaveUpAt
}

// Delays returns the age of the oldest pending message, and the time for which the consumer has had work without finishing any.
// That time is 0 while a worker may just take long.
func (c *Consumer) Delays(now int64) (oldest, stuck time.Duration) {
	progress := max(c.lastAck, c.resumed)
	var first store.PendingMessage
	held := false
	if c.cfg.Ack == AckNone {
		progress = max(progress, c.lastActive)
	} else if first, held = c.pending.lowest(); held {
		oldest = c.pending.describe(c.transit, first, c.resumed, now).Age
	}
	if c.halted(now) {
		return oldest, 0
	}
	if c.pending.repeats() {
		stuck = oldest
	}
	if c.count() > 0 {
		stuck = max(stuck, time.Duration(now-c.backlogSince))
	}
	stuck = max(min(stuck, time.Duration(now-progress)), 0)
	if held && c.pending.inTime(&first, stuck, now) {
		return oldest, 0
	}
	return oldest, stuck
}

// repeats reports whether a pending message has had a redelivery, or waits for one.
func (ps *pendingSet) repeats() bool { return ps.repeated > 0 || ps.again.len() > 0 }

// inTime reports whether a worker holds a message and has time left to acknowledge it. first is the oldest pending message. A redelivery
// renews the deadline, so after one the ack wait counts for all attempts together.
func (ps *pendingSet) inTime(first *store.PendingMessage, stuck time.Duration, now int64) bool {
	held := false
	ps.state.Each(func(p store.PendingMessage) bool {
		held = held || (p.Time != spentTime && !wasNaked(&p) && !ps.again.has(p.Stream))
		return !held
	})
	if !held {
		return false
	}
	return int64(stuck) < ps.cfg.wait(first.Deliveries) || (!ps.repeats() && now < ps.deadline(first))
}
