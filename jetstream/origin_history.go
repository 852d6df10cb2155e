package jetstream

import (
	"bytes"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/nanos"
	"peregrine/jetstream/origin"
	"peregrine/jetstream/store"
)

var _ origin.Historian = (*originLink)(nil)

// Compare implements origin.Historian. A copy is younger than its original, so the search begins
// at the time of m. For a stream that was really created again, that is after the last copy.
// If the origin's clock is ahead, the search may miss the copy, and the source begins again.
func (o *originLink) Compare(number int, want origin.Position, m *api.StoredMsg) {
	a, same := o.stream, false
	done := func(error) { // after an error, same is false
		if !o.gone {
			o.link.Compared(number, same, a.shard.now)
			o.after()
		}
	}
	from, err := a.core.Messages().SequenceFromTime(nanos.Of(m.Time))
	if err != nil {
		done(err)
		return
	}
	a.scanSourced(from, new(store.Reader), func(p origin.Position, stored *store.Message) bool {
		same = p.Index == want.Index && p.Seq == want.Seq && bytes.Equal(stored.Payload, m.Data)
		return !same
	}, done)
}

// Recreated implements origin.Historian.
func (o *originLink) Recreated() {
	of := o.stream.handle
	o.stream.shard.js.log.Warnf("JetStream source stream %q for stream '%s > %s' was recreated, resetting source state", o.source.Name, of.acc.name, of.name)
}
