package delivery

import (
	"bytes"

	"peregrine/loop"
)

// same returns how many of the first items, at least one, have the same receivers. For more than
// one, it also returns the receivers. Messages of a consumer have one subject. Acknowledgements for
// a publisher go to different subjects of one inbox.
func (d *Dispatcher) same(items []batchItem) (n int, r *Receivers) {
	first := &items[0]
	if len(items) == 1 || !first.joins(first) || !items[1].joins(first) {
		return 1, nil
	}
	if first.reply == 0 {
		inbox := d.cache.Siblings(first.acc.Interest, first.matched())
		for n < len(items) && items[n].joins(first) && inbox.Has(items[n].matched()) {
			n++
		}
		return max(n, 1), inbox.Result
	}
	for n < len(items) && items[n].joins(first) && bytes.Equal(items[n].matched(), first.matched()) {
		n++
	}
	if n == 1 {
		return 1, nil
	}
	return n, d.cache.MatchInto(first.acc.Interest, first.matched(), &d.scratch)
}

// joins reports whether i may be delivered together with first, if they have the same receivers.
func (i *batchItem) joins(first *batchItem) bool {
	return i.acc == first.acc && i.tracker == first.tracker && i.paced == first.paced &&
		i.to == nil && i.shared == nil && (i.reply == 0) == (first.reply == 0)
}

// deliverSame delivers the items, which same has found, if r is one client. Limits and counters are then handled once for
// all of them. Otherwise it returns false, and nothing has happened.
func (d *Dispatcher) deliverSame(items []batchItem, r *Receivers) bool {
	if d.Trace || d.hub.returning.Load() > 0 { // each message is looked at
		return false
	}
	if len(r.Plain) != 1 || len(r.Groups) > 0 {
		return false
	}
	sub := r.Plain[0]
	to := sub.Client
	g := sub.guard.Load()
	if to == nil || (g != nil && g.answers != nil) {
		return false
	}
	headers := to.Headers.Load()
	length := 0
	size := 0
	for i := range items {
		item := &items[i]
		if item.header > 0 && !headers {
			return false
		}
		if g != nil && !d.judge(g, item.matched(), item.bytes[item.subject:][:item.as], sub.Queue) {
			return false
		}
		length += item.line(sub)
		size += item.size()
	}
	if d.output.paced {
		d.Loop.Pace(to.Conn, length)
	}
	q, ok := d.Loop.QueueRun(to.Conn, length)
	if !ok {
		return false
	}
	admitted, ended := sub.admitRun(int64(len(items)))
	if ended {
		d.expire(sub)
	}
	if admitted < int64(len(items)) {
		items = items[:admitted]
		size = 0
		for i := range items {
			size += items[i].size()
		}
	}
	d.copyItems(q, items, length, sub)
	q.Msgs += admitted
	q.Payload += int64(size)
	d.tally.outMsgs += admitted
	d.tally.outBytes += int64(size)
	return true
}

// copyItems copies the lines of items for sub to the queue. They have length bytes at most.
func (d *Dispatcher) copyItems(q *loop.Queue, items []batchItem, length int, sub *Subscription) {
	for len(items) > 0 {
		room := items[0].line(sub)
		if q.Room() < room {
			room = max(room, min(length, runMax))
		}
		out := d.Loop.Reserve(q, room)
		for len(items) > 0 && cap(out)-len(out) >= items[0].line(sub) {
			item := &items[0]
			if item.header > 0 {
				out = append(out, 'H')
			}
			out = append(append(append(out, "MSG "...), item.shown()...), sub.middle...)
			out = append(out, item.bytes[item.subject+item.as:]...)
			item.reached = true
			items = items[1:]
		}
		d.Loop.Commit(q, out)
		length -= len(out)
	}
}

// matched returns the subject that selects the receivers.
func (i *batchItem) matched() []byte { return i.bytes[:i.subject] }

// shown returns the subject that receivers see.
func (i *batchItem) shown() []byte {
	if i.as > 0 {
		return i.bytes[i.subject : i.subject+i.as]
	}
	return i.matched()
}

func (i *batchItem) replySubject() []byte { return i.bytes[i.subject+i.as:][:i.reply] }

// size returns the length of header and payload.
func (i *batchItem) size() int { return len(i.bytes) - int(i.data) - len(crlf) }

// line returns the length of the message as sub receives it, or one byte more.
func (i *batchItem) line(sub *Subscription) int {
	return len("HMSG ") + len(i.shown()) + len(sub.middle) + len(i.bytes) - int(i.subject+i.as)
}
