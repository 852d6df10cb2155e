package jetstream

import (
	"maps"
	"slices"

	"peregrine/jetstream/engine"
)

// countOpeningLosses counts the data that streams without replicas have lost while the engine opened them. The shards have
// not started.
func (js *JetStream) countOpeningLosses(report *engine.Report) {
	js.env.Losses.Rescues.Add(uint64(len(report.Lacking)))
	for _, id := range slices.Sorted(maps.Keys(report.Stores)) {
		if found := report.Stores[id]; len(found.Damage) > 0 {
			js.env.Losses.DamagedFiles.Add(1)
			js.health.Damaged(engine.Damage{ID: id, Errors: found.Damage[:1]}) // the store has logged the details
		}
	}
	for _, shard := range js.engine.Shards() {
		shard.Streams(func(asset *engine.StreamAsset) {
			if asset.Group() != nil || asset.Messages.LostSinceOpen() == 0 {
				return
			}
			js.env.Losses.Messages.Add(asset.Messages.LostSinceOpen())
			if found := report.Stores[asset.ID()]; found != nil {
				js.health.Damaged(engine.Damage{ID: asset.ID(), Lost: found.Lost})
			}
		})
	}
}

// damaged handles damage that a scrub or a reader has found.
func (js *JetStream) damaged(d engine.Damage) {
	js.env.Losses.DamagedFiles.Add(uint64(len(d.Errors)))
	for _, r := range d.Lost {
		js.env.Losses.Messages.Add(r.Last - r.First + 1)
	}
	js.health.Damaged(d)
}
