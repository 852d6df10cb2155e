package jetstream

import (
	"cmp"
	"time"

	"peregrine/internal/base/memory"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/entry/producer"
	"peregrine/jetstream/internal/replication/intake"
	"peregrine/jetstream/internal/transport/admission"
	"peregrine/jetstream/internal/transport/watermarks"
	"peregrine/jetstream/internal/transport/wire"
)

// startPublishing connects the producers of numbered publishes to their leaders, and returns the leaders' end.
func (m *member) startPublishing(writes *watermarks.Table) *intake.Router {
	js := m.js
	throttle := admission.NewThrottle(m.admission())
	m.fabric.Handle(peers.PartAdmission, throttle)

	exchange := &wire.Exchange{Self: m.view.Self(), Network: m.Network, Levels: js.env.Levels, Channels: js.env.LinkLoops}
	leaders := &intake.Router{Env: js.env, View: m.view, Exchange: exchange, Memory: js.budget.Pool(memory.Credit)}
	m.producers = producer.New(producer.Config{
		Env: js.env, Clock: js.run.monotonic, Start: m.fabric.Identity().Start, View: m.view, Directory: js.directory, Exchange: exchange,
		Budget: js.budget, BatchTimeout: cmp.Or(max(js.options.Batches.Timeout, 0), 10*time.Second),
		Controller: js.controller.Do, LoadAccount: m.LoadAccount, Stored: writes.Stored,
		Reported: throttle.Cause, Downstream: leaders.Downstream, HearsWhileStuck: m.fabric.HearsWhileStuck,
	})
	leaders.Credit = m.producers.Credit
	exchange.Limit = func() int64 { return m.producers.Credit().Overrun }
	exchange.Memory = js.budget.Pool(memory.Publishes)
	exchange.Leaders = leaders.Receive
	exchange.Producers = m.producers.Receive
	m.fabric.Handle(peers.PartPublish, exchange)
	js.front.SetProducers(m.producers)
	m.Sequencer = m.producers
	return leaders
}
