package consumer

import "peregrine/jetstream/store"

// The stored time of a pending message is that of its delivery, and its deadline follows from ack_wait. A NAK changes that time so
// that the deadline is the end of its delay. It also replaces the nanoseconds within the microsecond by nakMark. So each copy of the
// state tells the two cases apart, in any stored format.
const nakMark = 693 // a clock with a coarse resolution never shows it

// subMicros returns the nanoseconds of a time since its last full microsecond.
func subMicros(at int64) int64 {
	n := at % 1000
	if n < 0 {
		return n + 1000
	}
	return n
}

// wasNaked reports whether a NAK has ended the last delivery of a pending message.
func wasNaked(p *store.PendingMessage) bool { return subMicros(p.Time) == nakMark }

// waitStart returns the stored time of a pending message without the mark.
func waitStart(p *store.PendingMessage) int64 {
	if wasNaked(p) {
		return p.Time - nakMark
	}
	return p.Time
}

// deliveryTime returns the stored time for a delivery.
func deliveryTime(at int64) int64 {
	if subMicros(at) == nakMark {
		return at - 1
	}
	return at
}

// nakTime returns the stored time for a NAK whose wait starts at a time.
func nakTime(at int64) int64 { return at - subMicros(at) + nakMark }

// moveTime changes the stored time of a pending message, and keeps its meaning.
func moveTime(p *store.PendingMessage, to int64) {
	if wasNaked(p) {
		p.Time = nakTime(to)
	} else {
		p.Time = deliveryTime(to)
	}
}
