package jetstream

import "peregrine/jetstream/engine"

// countOpeningLosses counts the data that streams without replicas have lost while the engine opened them. The shards have
// not started.
func (js *JetStream) countOpeningLosses(report *engine.Report) {
	js.env.Losses.Rescues.Add(uint64(len(report.Lacking)))
	for _, shard := range js.engine.Shards() {
		shard.Streams(func(asset *engine.StreamAsset) {
			if asset.Group() == nil {
				js.env.Losses.Messages.Add(asset.Messages.LostSinceOpen())
			}
		})
	}
}

// damaged handles damage that a scrub has found.
func (js *JetStream) damaged(d engine.Damage) {
	for _, r := range d.Lost {
		js.env.Losses.Messages.Add(r.Last - r.First + 1)
	}
	js.health.Damaged(d)
}
