package jetstream

import (
	"cmp"
	"time"

	"peregrine/internal/base/memory"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/entry/producer"
	"peregrine/jetstream/internal/replication/intake"
	"peregrine/jetstream/internal/replication/legacy"
	"peregrine/jetstream/internal/transport/admission"
	"peregrine/jetstream/internal/transport/watermarks"
	"peregrine/jetstream/internal/transport/wire"
	"peregrine/raft"
)

// sequencingGate is the peers.Gate of a member.
type sequencingGate struct {
	peers.Gate
	peers.Sequencer
}

// startPublishing connects both paths of a publish to its leader, and returns the leaders' end of the numbered one.
func (m *member) startPublishing(writes *watermarks.Table) *intake.Router {
	js := m.js
	gate := legacy.NewGate(js.env, js.run.monotonic, m.view)
	m.fabric.Watch(func(peer raft.PeerState) {
		if !peer.Up {
			gate.PeerLost()
		}
	})
	throttle := admission.NewThrottle(m.admission(), gate)
	m.fabric.Handle(peers.PartAdmission, throttle)

	exchange := &wire.Exchange{Self: m.view.Self(), Network: m.Network, Levels: js.env.Levels, Channels: js.env.LinkLoops}
	leaders := &intake.Router{Env: js.env, View: m.view, Exchange: exchange, Memory: js.budget.Pool(memory.Credit)}
	m.producers = producer.New(producer.Config{
		Env: js.env, Clock: js.run.monotonic, Start: m.fabric.Identity().Start, View: m.view, Directory: js.directory, Exchange: exchange,
		Budget: js.budget, BatchTimeout: cmp.Or(max(js.options.Batches.Timeout, 0), 10*time.Second),
		Controller: js.controller.Do, LoadAccount: m.LoadAccount, Stored: writes.Stored,
		Reported: throttle.Cause, Downstream: leaders.Downstream, LegacyWaits: gate.Waits, HearsWhileStuck: m.fabric.HearsWhileStuck,
	})
	leaders.Credit = m.producers.Credit
	exchange.Limit = func() int64 { return m.producers.Credit().Overrun }
	exchange.Memory = js.budget.Pool(memory.Publishes)
	exchange.Leaders = leaders.Receive
	exchange.Producers = m.producers.Receive
	m.fabric.Handle(peers.PartPublish, exchange)
	js.front.SetProducers(m.producers)
	m.Gate = sequencingGate{throttle, m.producers}
	return leaders
}
