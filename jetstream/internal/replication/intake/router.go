package intake

import (
	"sync"

	"peregrine/internal/base/backpressure"
	"peregrine/internal/base/memory"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/base/budget"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/transport/wire"
)

// A Router passes records to the streams that this server leads. Its exported fields are immutable.
type Router struct {
	Env      *port.Env
	View     *assignment.View
	Exchange *wire.Exchange
	Credit   func() budget.Credit
	Memory   *memory.Pool // for the granted credit

	reserved reservation
	led      sync.Map // *host.Stream by assignment.ID
}

func (r *Router) stream(id assignment.ID) *host.Stream {
	value, _ := r.led.Load(id)
	st, _ := value.(*host.Stream)
	return st
}

// Receive is the wire.Handler for leaders.
func (r *Router) Receive(from peers.ServerID, record wire.Record) {
	switch st := r.stream(record.Stream); {
	case st != nil && st.Shard().Credited() > r.grant().Overrun: // a producer keeps its credit through a pause
	case st != nil:
		var head [wire.HeadBytesMax]byte
		host.PostNumbered(st, from, record.AppendHead(head[:0]), record.Body)
	case from == r.Exchange.Self: // the producer holds its lock
		rejection := record.Rejection(0)
		r.Env.After(0, func() { r.sendNow(from, rejection) })
	default:
		r.Exchange.Send(from, record.Rejection(0))
	}
}

func (r *Router) sendNow(to peers.ServerID, record wire.Record) {
	r.Exchange.Send(to, record)
	r.Exchange.Flush()
}

// Downstream returns the full queues behind the republished messages of a stream, if this server leads it.
func (r *Router) Downstream(id assignment.ID) []backpressure.Cause {
	if st := r.stream(id); st != nil && st.Handle().Republisher.Waits() {
		return st.Handle().Republisher.Causes()
	}
	return nil
}
