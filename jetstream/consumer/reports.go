package consumer

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"
	"time"

	"peregrine/internal/base/tracking"
	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/store"
)

// A delivery that has crossed a link can still be denied, or find no subscriber. That would lose the message if the stream removed it
// without an acknowledgement of its own. Such a delivery is therefore unconfirmed until the reader's server has reported its result.

const (
	// reportWait is the time after which an unconfirmed delivery counts, like any delivery that a broken connection loses.
	reportWait = 30 * time.Second
	// unconfirmedMax is the number of unconfirmed deliveries at which the consumer sends no new messages.
	unconfirmedMax = 1 << 17
)

// unconfirmed has the deliveries that wait for a report.
type unconfirmed struct {
	list  []remoteDelivery // ordered by seq; the first one has not ended
	count int              // of those that have not ended

	heard int64 // time of the last report
	// unheard means that no report has come for a whole reportWait, for example because permissions block them. Deliveries then count at once.
	unheard bool
}

type remoteDelivery struct {
	seq      store.Seq
	delivery store.DeliverySeq // 0 if the message was pending before
	expires  int64
	copied   bool // it had several receivers, so one refusal does not take it back
	covered  bool // the acknowledgement of a later message includes it, if it succeeds
	ended    bool
}

func (u *unconfirmed) search(seq store.Seq) (int, bool) {
	return slices.BinarySearchFunc(u.list, seq, func(d remoteDelivery, seq store.Seq) int { return cmp.Compare(d.seq, seq) })
}

func (u *unconfirmed) add(d remoteDelivery) {
	u.count++
	if n := len(u.list); n == 0 || u.list[n-1].seq < d.seq {
		u.list = append(u.list, d)
		return
	}
	at, found := u.search(d.seq)
	if !found {
		u.list = slices.Insert(u.list, at, d)
		return
	}
	if !u.list[at].ended {
		u.count--
	}
	u.list[at] = d
}

// end removes an element of the list, and returns its value.
func (u *unconfirmed) end(d *remoteDelivery) remoteDelivery {
	d.ended = true
	ended := *d
	u.count--
	for len(u.list) > 0 && u.list[0].ended {
		u.list = u.list[1:]
	}
	if len(u.list) > 2*u.count+keepMax {
		u.list = slices.DeleteFunc(u.list, func(d remoteDelivery) bool { return d.ended })
	}
	return ended
}

// remote returns the unconfirmed delivery of a message, or nil. t may be nil.
func (t *transit) remote(seq store.Seq) *remoteDelivery {
	if t == nil || t.unconfirmed.count == 0 {
		return nil
	}
	if at, found := t.unconfirmed.search(seq); found && !t.unconfirmed.list[at].ended {
		return &t.unconfirmed.list[at]
	}
	return nil
}

// firstRemote returns the unconfirmed delivery with the lowest sequence, or nil. t may be nil.
func (t *transit) firstRemote() *remoteDelivery {
	if t == nil || t.unconfirmed.count == 0 {
		return nil
	}
	return &t.unconfirmed.list[0]
}

// awaitsReports reports whether new messages have to wait for reports. t may be nil.
func (t *transit) awaitsReports() bool { return t != nil && t.unconfirmed.count >= unconfirmedMax }

// needsReports reports whether a message can leave the stream without an acknowledgement of its own. t may be nil.
func (t *transit) needsReports() bool {
	return t != nil && (t.cfg.Ack == AckNone || t.cfg.Ack == AckAll) && t.losesSkipped()
}

// awaitReports takes the first n messages of s, and returns how many of them need no report.
func (t *transit) awaitReports(s *span, n uint64) (confirmed uint64) {
	from, reported := s.reader.Reported()
	if !reported || t.unconfirmed.unheard {
		return n
	}
	confirmed = min(max(from, s.offset)-s.offset, n)
	copiedFrom, copiedTo := s.reader.Copied()
	for i := confirmed; i < n; i++ {
		d := remoteDelivery{seq: s.first + store.Seq(i), expires: nanos.Add(s.time, reportWait)}
		d.copied = copiedFrom <= s.offset+i && s.offset+i < copiedTo
		if s.delivery != 0 {
			d.delivery = s.delivery + store.DeliverySeq(i)
		}
		t.unconfirmed.add(d)
	}
	return confirmed
}

// Report handles what the server of a reader has sent on the ack subject in a. rest follows the report, and is borrowed. Call Collect
// before, and Run afterwards.
func (c *Consumer) Report(report tracking.Report, a *Ack, rest []byte, now int64) {
	if t := c.transit; t != nil {
		c.collectArrived()
		t.unconfirmed.heard = now
		t.unconfirmed.unheard = false
	}
	switch report {
	case tracking.Slow, tracking.Ready:
		c.clients.used = now
		to := cmp.Or(c.cfg.DeliverSubject, string(rest)) // an import may have changed the subject
		switch t := c.openTransit(); {
		case t == nil:
		case report == tracking.Slow:
			t.noteSlow(to, now)
		default:
			delete(t.slow, to)
			c.clients.resumeReader(to)
		}
	case tracking.Passed:
		for field := range bytes.FieldsSeq(rest) {
			seq, _ := strconv.ParseUint(string(field), 10, 64)
			if d := c.transit.remote(store.Seq(seq)); d != nil {
				c.confirm(d)
			}
		}
	case tracking.Undelivered:
		a.Kind = Undelivered
		c.Ack(a, now)
	case tracking.Denied:
		a.Kind = Denied
		c.Ack(a, now)
	}
}

// confirm counts an unconfirmed delivery as successful.
func (c *Consumer) confirm(remote *remoteDelivery) {
	d := c.transit.unconfirmed.end(remote)
	if c.cfg.Ack == AckNone {
		c.arrived(d.seq)
		return
	}
	if p, ok := c.state.Pending(d.seq); ok && d.covered && p.Time != spentTime {
		c.forget(p)
		c.port.Settled(p.Stream)
		c.standBelowPending()
	}
}

// refute ends the unconfirmed delivery that a refusal names, and makes its message pending. It returns false if the refusal has no
// further effect.
func (c *Consumer) refute(a *Ack) bool {
	remote := c.transit.remote(a.Seq)
	if remote == nil {
		return true
	}
	p, pending := c.state.Pending(a.Seq)
	if (pending && !a.isForNewest(&p)) || (!pending && a.Delivery != remote.delivery) {
		return false
	}
	delete(c.pending.copied, a.Seq)
	if remote.copied {
		remote.copied = false
		return false
	}
	d := c.transit.unconfirmed.end(remote)
	if pending || c.cfg.Ack != AckNone || !c.msgs.Has(d.seq) {
		return true
	}
	order := c.pending.order
	last := order.len() == 0 || order.seqs[len(order.seqs)-1] < d.seq
	c.pending.add(store.PendingMessage{Stream: d.seq, Delivery: d.delivery, Deliveries: 1})
	if !last {
		c.pending.sort(false)
	}
	c.standBelowPending()
	return true
}

// expireReports ends the wait for reports that are overdue.
func (c *Consumer) expireReports(now int64) {
	for d := c.transit.firstRemote(); d != nil && d.expires <= now; d = c.transit.firstRemote() {
		c.transit.unconfirmed.unheard = c.transit.unconfirmed.heard <= now-int64(reportWait)
		c.confirm(d)
	}
}
