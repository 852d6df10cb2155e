package producer

import (
	"bytes"

	"peregrine/codec"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/budget"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/transport/wire"
)

// The code in this file runs on the loops.

// loopBatches has the open batches of one turn. Its loop owns it.
type loopBatches struct {
	open   []openBatch
	index  map[*producer]int // in open, except for the first
	credit budget.Credit     // at the first message of the turn
	_      [64]byte          // keeps different loops in different cache lines
}

type openBatch struct {
	producer *producer
	batch    *batch // may be nil
}

// find returns nil if the turn has had no message for a producer.
func (l *loopBatches) find(p *producer) *openBatch {
	if len(l.open) > 0 && l.open[0].producer == p {
		return &l.open[0]
	}
	if i, ok := l.index[p]; ok {
		return &l.open[i]
	}
	return nil
}

func (l *loopBatches) slot(p *producer) *openBatch {
	if o := l.find(p); o != nil {
		return o
	}
	if l.index == nil {
		l.index = map[*producer]int{}
	}
	if len(l.open) == 0 {
		l.credit = p.set.Credit()
	} else {
		l.index[p] = len(l.open)
	}
	l.open = append(l.open, openBatch{producer: p})
	return &l.open[len(l.open)-1]
}

// submit passes the open batch to its producer. o may be nil.
func (o *openBatch) submit() {
	if o != nil && o.batch != nil {
		o.producer.submit(o.batch)
		o.batch = nil
	}
}

// EndTurn sends the messages that a loop has captured. It precedes the loop's output, so a PONG follows the messages of its client.
func (s *Set) EndTurn(loop int) {
	l := &s.loops[loop]
	if len(l.open) == 0 {
		return
	}
	for i := range l.open {
		l.open[i].submit()
		delete(l.index, l.open[i].producer)
	}
	clear(l.open)
	l.open = l.open[:0]
	s.Exchange.Flush()
}

// receiver takes the messages of one listener.
type receiver struct {
	stream *stream
	kind   listenerKind
	number uint64 // of the stream's listener
}

// shortAckDots is the number of dots in the subject of an acknowledgement without a domain and an account.
const shortAckDots = 8

// Take implements port.Receiver.
func (r receiver) Take(in *port.Incoming) port.Verdict {
	st := r.stream
	cfg := st.assigned.Load().Config
	if r.kind == forShortAcks && bytes.Count(in.Subject, []byte{'.'}) != shortAckDots {
		if ack, ok := api.ParseAck(in.Subject); !ok || string(ack.Stream) != cfg.Name ||
			!bytes.HasPrefix(in.Subject[len(api.AckPrefix):], st.account.Scope) {
			return port.Passed // the stream has the name of a domain
		}
	}
	m := wire.Message{Subject: in.Subject, Reply: in.Reply, Header: in.Header, Payload: in.Payload}
	o := r.describe(&m, in, cfg)
	for seen := st.switched.Load(); seen < r.number; seen = st.switched.Load() {
		st.switched.CompareAndSwap(seen, r.number)
	}
	p := st.producer()
	l := &st.set.loops[in.Loop]
	open := l.slot(p)
	full := p.isFull(&l.credit, m.Is(wire.ForConsumer))
	congested := in.Linked && r.kind == forPublishes && p.congested.Load()
	if m.Size() > wire.MessageBytesMax || congested || (full && p.sheds(in, &l.credit)) {
		p.refuseOne(&m, o, in.Loop)
		return port.Taken
	}
	open.add(&m, o, in)
	if !full && r.kind == forPublishes && st.set.queued.Load() >= 2*l.credit.Queues { // else each stream could add one batch
		open.submit()
		full = true
	}
	downstream := r.kind == forPublishes && p.waitsDownstream(in, cfg)
	if full || downstream || st.leaving.Load() {
		p.slowDown(in, open, m.Is(wire.ForConsumer))
	}
	return port.Taken
}

// describe sets the flags of a message, and returns its observer.
func (r receiver) describe(m *wire.Message, in *port.Incoming, cfg *api.StreamConfig) (o observer) {
	awaited := len(in.Reply) > 0
	if r.kind == forPublishes {
		o.share = in.Share(r.stream.account.Name, cfg.Name)
		awaited = !leader.RefusesSilently(cfg, in.Reply) || precedesCommit(cfg, in.Header)
		if o.share != nil {
			awaited = awaited || in.Receipt.Resends(r.stream.account.Name)
			m.Flags |= wire.Explained
		}
		if in.Trace != nil {
			o.traced = in.Trace.Stores(cfg.Name)
			m.Flags |= wire.Traced
		}
		if port.FromClient(in) {
			m.Flags |= wire.FromClient
		}
	} else {
		m.Flags |= wire.ForConsumer
		if _, leaf := in.Link(); leaf {
			m.Flags |= wire.FromLeaf
		}
	}
	if awaited {
		m.Flags |= wire.Awaited
	}
	if in.NoStatus {
		m.Flags |= wire.NoStatus
	}
	if !r.stream.namespace.RoutesExport(in.Subject) {
		m.Flags |= wire.NotExported
	}
	return o
}

// precedesCommit reports whether a message is a part of an atomic batch other than the last. The answer to the commit covers it. If it
// outlasted a refused commit, it would occupy one of the stream's open batches.
func precedesCommit(cfg *api.StreamConfig, header []byte) bool {
	if !cfg.AllowAtomic || cfg.NoAck || len(header) == 0 {
		return false
	}
	return len(codec.HeaderGet(header, api.HeaderBatchID.String())) > 0 && len(codec.HeaderGet(header, api.HeaderBatchCommit.String())) == 0
}

// add copies a message into the open batch.
func (o *openBatch) add(m *wire.Message, ob observer, in *port.Incoming) {
	newClient := true
	if b := o.batch; b != nil {
		newClient = b.clients[len(b.clients)-1] != in.Client
		apart := newClient && b.onlyAcks() != m.Is(wire.ForConsumer) && o.producer.blocked.Load() // so that acknowledgements can overtake
		if apart || len(b.data.Bytes)+m.Size() > batchBytes {
			o.submit()
		}
	}
	if o.batch == nil {
		o.batch = newBatch(in.Loop)
		newClient = true
	}
	b := o.batch
	if newClient {
		b.clients = append(b.clients, in.Client)
	}
	b.add(m, ob)
	if b.messages >= batchMessages || len(b.data.Bytes) >= batchBytes/2 {
		o.submit()
	}
}
