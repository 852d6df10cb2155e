package stream

import (
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// StateBytes returns approximately the memory of the stream's message ids and schedules. Its cost is constant. saved is the memory
// of Options.Saver. The result includes room for saving all ids, because a removal cannot be refused.
func (s *Stream) StateBytes(saved int) (ids, schedules int) {
	const indexEntry, schedule = 32, 24
	const growing = 8 // later chunks have their full size
	chunks := s.ids.chunks
	ids = idChunkMost * max(len(chunks)-growing, 0)
	for _, chunk := range chunks[:min(len(chunks), growing)] {
		ids += cap(chunk)
	}
	if s.options.Saver != nil {
		saved = max(saved, ids)
	}
	return indexEntry*len(s.ids.index) + ids + saved, schedule * len(s.schedules.heap)
}

// Adds reports what the message for which Options.Room runs would add to the memory of the stream: a subject, an id, or a
// TTL or schedule.
func Adds(s *Stream) (subject, id, timer bool) {
	op := &s.op
	subject = op.Rollup != api.RollupAll && s.messages.LastOf(op.Subject) == 0 && !displacesSubject(s)
	return subject, len(op.ID) > 0 && s.ids.window > 0, op.TTL != 0 || s.header.Has(api.HeaderSchedule)
}

// displacesSubject reports whether the limits will remove a subject for the one that the message brings. Such a stream does not
// grow, and only new messages remove its old ones.
func displacesSubject(s *Stream) bool {
	c := s.config
	msgs, bytes := s.messages.Held()
	if subjects, _ := s.messages.NumSubjects(store.Filter{}); c.Discard != api.DiscardOld || uint64(subjects) != msgs || msgs == 0 {
		return false
	}
	return (c.MaxMsgs > 0 && msgs >= uint64(c.MaxMsgs)) || (c.MaxBytes > 0 && bytes+2*bytes/msgs > uint64(c.MaxBytes))
}
