package intake

import (
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/transport/wire"
)

// reportAfterCommit sends a producer its results so far (I3).
func (l *leadership) reportAfterCommit(r *row) {
	next := r.next
	l.stream.Out().ThenCommitted(func() {
		r.committed = max(r.committed, next)
		if r.server != l.shared.Exchange.Self && l.stream.Handle().Config().Republish != nil {
			l.reportAfterCopies(r)
		} else {
			l.report(r, r.committed)
		}
	})
}

// reportAfterCopies keeps each PubAck behind its republished copy, which takes a route.
func (l *leadership) reportAfterCopies(r *row) {
	namespace, ok := l.stream.Handle().Account.Namespace.(port.CaptureNamespace)
	member := l.shared.View.Server(r.server)
	if !ok || member == nil {
		l.report(r, r.committed)
		return
	}
	if r.flushing {
		return
	}
	r.flushing = true
	end := r.committed
	arrived := func() {
		r.flushing = false
		l.report(r, end)
		if r.committed > end {
			l.reportAfterCopies(r)
		}
	}
	env := l.shared.Env
	env.Core.Batch().Send(env.LoopOf(l.stream.Handle().Name), func() {
		namespace.PingRoute(member.Name, func() { l.stream.Shard().Post(arrived) })
	})
}

// report sends the results below a number that have not been sent yet.
func (l *leadership) report(r *row, end uint64) {
	record := l.record(wire.Results, r)
	for _, e := range r.from(r.reported) {
		if e.number >= end {
			break
		}
		record.Number = e.number
		record.Body = e.bytes
		l.shared.Exchange.Send(r.server, record)
	}
	r.reported = max(r.reported, end)
	if r.server != l.shared.Exchange.Self {
		l.flush()
	}
}

// flush sends the first results of a turn at once. Those of other streams share a frame in the next turn.
func (l *leadership) flush() {
	s := l.shared
	shard := l.stream.Shard()
	switch turn := shard.Leaders().Turn(); {
	case s.flushedIn != turn || shard.Engine().Full(): // a full log allows no turn
		s.flushedIn = turn
		s.Exchange.Flush()
	case !s.flushDue:
		s.flushDue = true
		shard.Post(func() {
			s.flushDue = false
			s.Exchange.Flush()
		})
	}
}
