package httpapi

// backlog counts the messages that were stored before a consumer was made. It lets a watch become ready although writers stay
// ahead of its reader.
type backlog struct {
	last   uint64 // sequence
	unread uint64
}

// newBacklog takes the state of the stream before the consumer was made, and the consumer's pending messages. Both counts may
// include messages that the consumer will not deliver up to last, but omit none.
func newBacklog(from start, before *streamState, pending uint64) backlog {
	if from.policy == startValues {
		pending = min(pending, before.State.Subjects)
	}
	return backlog{last: before.State.Last, unread: pending}
}

// count reports whether the reader has a value for each key that existed before the consumer.
func (b *backlog) count(d delivery) (isRead bool) {
	if d.sequence <= b.last && b.unread > 0 {
		b.unread--
	}
	if d.sequence < b.last {
		return false
	}
	if b.unread == 0 {
		return true
	}
	// A message was removed before its delivery. If a later value replaced it, that has been delivered or is pending.
	*b = backlog{last: d.sequence + d.pending, unread: d.pending}
	return false
}
