package stream

import (
	"errors"

	"peregrine/codec"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// A removal is a removed message that consumers may have counted.
type removal struct {
	seq     store.Seq
	subject string
}

// removals holds the consequences of removed messages that are still to be
// handled.
type removals struct {
	list       []removal // not reported to consumers yet
	overflowed bool      // there were more than fit into list
	markers    []string  // subjects that need a delete marker
}

// removalsMost is the number of removals that are reported one by one. If there are
// more, consumers count their messages again.
const removalsMost = 4096

// removed is called by the store for each removed message. It must not call the
// store.
func (s *Stream) removed(r store.Removal) {
	s.note(r.Seq, r.Subject)
	if s.options.Dropped != nil && r.Reason != store.ByRequest {
		s.options.Dropped(r.Subject)
	}
	expired := r.Reason == store.ByAge || r.Reason == store.ByTTL
	if expired && r.Last && s.config.SubjectDeleteMarkerTTL > 0 && s.config.Mirror == nil && !isMarker(r.Header) {
		s.removals.markers = append(s.removals.markers, r.Subject)
	}
}

// note stores a removal until the store can be used again.
func (s *Stream) note(seq store.Seq, subject string) {
	r := &s.removals
	switch {
	case r.overflowed || !s.members.concerned(seq):
	case len(r.list) >= removalsMost:
		r.list = r.list[:0]
		r.overflowed = true
	default:
		r.list = append(r.list, removal{seq, subject})
	}
}

// isMarker reports whether the message is itself a marker for a deleted
// subject.
func isMarker(header []byte) bool {
	return len(header) > 0 && (codec.HeaderGet(header, api.HeaderMarkerReason.String()) != nil ||
		string(codec.HeaderGet(header, "KV-Operation")) == "PURGE")
}

// Removals reports whether Tick should handle removed messages. The engine removes
// expired messages by itself.
func (s *Stream) Removals() bool {
	return len(s.removals.list) > 0 || s.removals.overflowed || len(s.removals.markers) > 0
}

// subjectConsumer is a Consumer that also wants the subject of a removed message.
type subjectConsumer interface {
	RemovedOn(subject string, seq store.Seq, now int64)
}

// tellRemovals informs consumers about removed messages.
func (s *Stream) tellRemovals(now int64) {
	r := &s.removals
	if r.overflowed {
		r.overflowed = false
		s.tellPurge(now)
	}
	for _, removed := range r.list {
		subject := s.members.bytesOf(removed.subject)
		removed.tell(s.members.active.match(subject), now)
		if removed.seq < s.members.suspendedBelow {
			removed.tell(s.members.suspended.match(subject), now)
		}
	}
	clear(r.list)
	r.list = r.list[:0]
}

// tell reports the removal to those members that it concerns.
func (r removal) tell(members []*Member, now int64) {
	for _, member := range members {
		if r.seq < member.consumer.Oldest() {
			continue
		}
		if c, ok := member.consumer.(subjectConsumer); ok {
			c.RemovedOn(r.subject, r.seq, now)
		} else {
			member.consumer.Removed(r.seq, now)
		}
	}
}

// markAll publishes the delete markers that are due. That may remove further
// messages.
func (s *Stream) markAll(now int64, out *Effects) {
	for len(s.removals.markers) > 0 {
		subjects := s.removals.markers
		s.removals.markers = nil
		for _, subject := range subjects {
			s.mark(subject, now, out)
		}
	}
}

// mark publishes a delete marker, unless the subject has a new message.
func (s *Stream) mark(subject string, now int64, out *Effects) {
	name := []byte(subject)
	if s.messages.NewestOf(name) != 0 {
		return
	}
	h := codec.AppendHeaderStart(nil)
	h = codec.AppendHeaderLine(h, api.HeaderMarkerReason.String(), "MaxAge")
	h = codec.AppendHeaderLine(h, api.HeaderTTL.String(), s.config.SubjectDeleteMarkerTTL.String())
	h = codec.AppendHeaderLine(h, api.HeaderRollup.String(), "sub")
	h = codec.AppendHeaderEnd(h)
	m := Message{Subject: name, Header: h, Sourced: true, marker: true}
	ack, _ := s.Publish(&m, now, out)
	if m.unavailable {
		r := s.postpone(store.ErrUnavailable, now)
		r.markers = append(r.markers, subject)
		return
	}
	out.noteRefusal(ack.Error)
}

// tellPurge informs the members that may have counted removed messages.
func (s *Stream) tellPurge(now int64) {
	_, last := s.messages.Bounds()
	for _, member := range s.members.all {
		if member.consumer.Oldest() <= last {
			member.consumer.Purged(now)
		}
	}
}

// MessagesLost informs the consumers that the store has given up damaged messages.
func (s *Stream) MessagesLost(now int64) {
	s.tellRemovals(now)
	s.tellPurge(now)
}

func ignoreMissing(err error) error {
	if err == nil || errors.Is(err, store.ErrNotFound) || store.IsLost(err) {
		return nil
	}
	return err
}
