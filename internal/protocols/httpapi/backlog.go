package httpapi

// backlog counts the messages that were stored before a consumer was made. It lets a watch become ready although writers stay
// ahead of its reader. If one of the messages is removed before its delivery, the key may have a later value, so the count never
// ends. The watch is then ready when the consumer has nothing pending.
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

func (b *backlog) count(sequence uint64) {
	if sequence <= b.last && b.unread > 0 {
		b.unread--
	}
}

// isRead reports whether the deliveries up to a sequence include the whole backlog.
func (b *backlog) isRead(sequence uint64) bool { return b.unread == 0 && sequence >= b.last }
