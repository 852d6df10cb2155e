package stream

import (
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// StateBytes returns approximately the memory of the stream's message ids and schedules, without the lists that its owner has saved.
func (s *Stream) StateBytes() (ids, schedules int) {
	const indexEntry, schedule = 32, 24
	return indexEntry*len(s.ids.index) + s.ids.bytes, schedule * len(s.schedules.heap)
}

// Adds reports what the message for which Options.Room runs would add to the memory of the stream: a subject, an id, or a
// TTL or schedule.
func (d *Decider) Adds() (subject, id, timer bool) {
	op := &d.op
	subject = op.Rollup != api.RollupAll && d.messages.LastOf(op.Subject) == 0 && !d.displacesSubject()
	return subject, len(op.ID) > 0 && d.ids.window > 0, op.TTL != 0 || d.header.Has(api.HeaderSchedule)
}

// displacesSubject reports whether the limits will remove a subject for the one that the message brings. Such a stream does not
// grow, and only new messages remove its old ones.
func (d *Decider) displacesSubject() bool {
	c := d.config
	msgs, bytes := d.messages.Held()
	if subjects, _ := d.messages.NumSubjects(store.Filter{}); c.Discard != api.DiscardOld || uint64(subjects) != msgs || msgs == 0 {
		return false
	}
	return (c.MaxMsgs > 0 && msgs >= uint64(c.MaxMsgs)) || (c.MaxBytes > 0 && bytes+2*bytes/msgs > uint64(c.MaxBytes))
}
