package front

import (
	"sync/atomic"

	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/control/meta"
	"peregrine/jetstream/internal/entry/endpoint"
	"peregrine/jetstream/internal/entry/forward"
	"peregrine/jetstream/internal/entry/producer"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/leader"
)

// Front is the part of JetStream on the loops. It implements meta.Receivers.
type Front struct {
	env        *port.Env
	controller *meta.Controller
	loops      []loopBatches

	endpoints, systemEndpoints endpoint.Table

	router    *forward.Router                   // nil without a cluster
	producers *producer.Set                     // the same
	system    atomic.Pointer[directory.Account] // set only in a cluster
}

// loopBatches collects the messages of one turn of a loop. That loop owns it.
type loopBatches struct {
	byShard []*host.Batch // nil: no message for that shard
	dirty   bool
	_       [64]byte // keeps the batches of different loops in different cache lines
}

// batchItems is the number of messages after which a batch leaves before the end of the turn, so
// that the shard works while the loop reads on.
const batchItems = 128

// New returns the front of a server with the given number of shards.
func New(env *port.Env, controller *meta.Controller, shards int) *Front {
	f := &Front{env: env, controller: controller, loops: make([]loopBatches, env.Core.Loops())}
	f.endpoints, f.systemEndpoints = endpoint.Accounts, endpoint.System
	for i := range f.loops {
		f.loops[i].byShard = make([]*host.Batch, shards)
	}
	return f
}

// batch returns the batch of a loop for the shard of a stream.
func (f *Front) batch(loop int, st *host.Stream) *host.Batch {
	l := &f.loops[loop]
	shard := st.Shard()
	slot := &l.byShard[shard.Index()]
	if *slot != nil && (*slot).Len() >= batchItems {
		(*slot).Post()
		*slot = nil
	}
	if *slot == nil {
		*slot = shard.NewBatch()
		l.dirty = true
	}
	return *slot
}

// EndTurn sends the messages that a loop has collected since the last call to their shards. It returns
// the number of batches that it has left to shards; the loop has stored the others itself.
func (f *Front) EndTurn(loop int) (posted int) {
	if f.producers != nil {
		defer f.producers.EndTurn(loop) // a request has submitted the messages that precede it
	}
	l := &f.loops[loop]
	if !l.dirty {
		return 0
	}
	l.dirty = false
	for i, b := range l.byShard {
		if b == nil {
			continue
		}
		l.byShard[i] = nil
		if !b.Submit() {
			posted++
		}
	}
	return posted
}

// SubscribeAPI implements meta.Receivers.
func (f *Front) SubscribeAPI(a *directory.Account) (unsubscribe func(), err error) {
	if f.router != nil {
		return joinRequestQueue(a, endpoint.Cluster.Subjects(), apiReceiver{f, a})
	}
	return a.Namespace.Join(meta.APIPrefix+">", apiReceiver{f, a})
}

// SubscribeSystemAPI implements meta.Receivers.
func (f *Front) SubscribeSystemAPI(a *directory.Account) (unsubscribe func(), err error) {
	if f.router != nil {
		f.system.Store(a)
		return f.joinSystemAPI(a)
	}
	return a.Namespace.Join(meta.APIPrefix+">", f.SystemAPI(a))
}

// SystemAPI returns the receiver for the requests of the system account.
func (f *Front) SystemAPI(a *directory.Account) port.Receiver {
	return systemReceiver{front: f, account: a}
}

// Acks implements meta.Receivers.
func (f *Front) Acks(a *directory.Account) port.Receiver { return ackReceiver{f, a} }

// FlowControl implements meta.Receivers.
func (f *Front) FlowControl(a *directory.Account) port.Receiver { return flowReceiver{f, a} }

// Stream implements meta.Receivers.
func (f *Front) Stream(st *host.Stream) port.Receiver { return &Stream{f, st} }

// Source returns the receiver for the messages that the origin of a mirror or source delivers.
func (f *Front) Source(st *host.Stream, src *leader.Source) port.Receiver {
	return &sourceReceiver{f, st, src}
}
