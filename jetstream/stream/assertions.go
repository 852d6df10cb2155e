package stream

import (
	"peregrine/internal/base/invariant"
	"peregrine/jetstream/store"
)

// assertParts checks the invariants of the stream's parts whose cost is constant, and stops the stream if one fails. It runs
// with each Tick, in every build.
func (s *Stream) assertParts() {
	problem := ""
	switch {
	case len(s.ids.chunks) == 0 && len(s.ids.index)+len(s.ids.clashes) > 0:
		problem = "the index of the message ids has outlived their entries"
	case len(s.batches.atomic) == 0 && s.batches.bytes != 0:
		problem = "atomic batches that have ended still count as memory"
	default:
		return
	}
	s.messages.Stop(invariant.Failf("stream %q: %s", s.config.Name, problem))
}

// assertNothingStored checks I1 after a decision. The arguments are the bounds of the store before it.
func (d *Decider) assertNothingStored(_, before store.Seq) {
	if _, last := d.messages.Bounds(); last != before {
		d.messages.Stop(invariant.Failf("stream %q: a decision has moved the last sequence from %d to %d", d.config.Name, before, last))
	}
}
