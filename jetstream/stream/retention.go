package stream

import (
	"errors"
	"slices"

	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
	"peregrine/jetstream/store/seqset"
)

// retention returns the policy in force. Consumers remove nothing from a sealed stream.
func (s *Stream) retention() api.Retention {
	if s.config.Sealed {
		return api.RetentionLimits
	}
	return s.config.Retention
}

// Add adds a consumer. It will be informed about messages that match its filters, or
// about all messages without filters. Clients do not see a hidden consumer in the
// number of consumers. Errors: sublist.ErrInvalidSubject.
func (s *Stream) Add(c Consumer, filters []string, hidden bool, now int64) (*Member, error) {
	s.tellRemovals(now) // before, because the new consumer has not counted removed messages
	m := &Member{consumer: c, filters: narrow(filters), hidden: hidden}
	if err := s.members.add(m); err != nil {
		return nil, err
	}
	return m, nil
}

// narrow returns the filters, or none if one of them matches everything.
func narrow(filters []string) []string {
	if slices.Contains(filters, ">") || slices.Contains(filters, "") {
		return nil
	}
	return filters
}

// Drop removes a deleted consumer. On a stream with interest retention it also removes
// the messages that only this consumer needed: all at once if it was the last
// consumer, otherwise through Sweep.
func (s *Stream) Drop(m *Member, now int64, out *Effects) error {
	s.members.remove(m)
	if s.retention() != api.RetentionInterest {
		return nil
	}
	if len(s.members.all) == 0 && s.config.AllowMsgSchedules {
		s.sweepFor(nil, 0)
		return nil
	}
	if len(s.members.all) == 0 {
		_, _, err := s.change(&Op{Kind: OpPurge, Time: now}, out)
		return err
	}
	s.sweepFor(m.filters, m.consumer.Oldest())
	return nil
}

// Refilter changes a consumer's filters. Sweep then removes messages that no consumer needs
// any more. Errors: sublist.ErrInvalidSubject; then nothing has changed.
func (s *Stream) Refilter(m *Member, filters []string, now int64) error {
	s.tellRemovals(now)
	old := m.filters
	s.members.remove(m)
	m.filters = narrow(filters)
	err := s.members.add(m)
	if err != nil {
		m.filters = old
		return errors.Join(err, s.members.add(m))
	}
	if s.retention() == api.RetentionInterest {
		s.sweepFor(old, m.consumer.Oldest())
	}
	return nil
}

// Moved reports that a consumer was reset to another position. It may need older
// messages again, or none of those before its new position.
func (s *Stream) Moved(m *Member) {
	s.members.floor = 0
	s.Resume(m)
	if s.retention() == api.RetentionInterest {
		s.sweepFor(m.filters, 0)
	}
}

// Settled reports that a consumer no longer needs a message. With interest or
// work-queue retention the message is removed if no other consumer needs it.
func (s *Stream) Settled(m *Member, seq store.Seq, now int64, out *Effects) error {
	err := s.removeSettled(m, seq, now, out)
	if r := s.postpone(err, now); r != nil {
		r.settled.Add(uint64(seq), uint64(seq))
		return nil
	}
	return err
}

func (s *Stream) removeSettled(m *Member, seq store.Seq, now int64, out *Effects) error {
	switch s.retention() {
	case api.RetentionLimits:
		return nil
	case api.RetentionInterest:
		subject, err := s.messages.Subject(seq)
		if err != nil {
			return ignoreMissing(err)
		}
		if needed, err := s.needed(subject, seq, m); needed || err != nil {
			return err
		}
	}
	_, _, err := s.change(&Op{Kind: OpRemove, Time: now, Seq: seq}, out)
	return err
}

// needed reports whether a message has to stay for a member other than done, or for the scheduler.
func (s *Stream) needed(subject string, seq store.Seq, done *Member) (bool, error) {
	name := s.members.bytesOf(subject)
	if s.members.active.needs(name, seq, done) || s.members.suspended.needs(name, seq, done) {
		return true, nil
	}
	if !s.config.AllowMsgSchedules || s.messages.LastOf(name) != seq {
		return false, nil
	}
	return s.decider.isSchedule(name, nil)
}

// Recheck makes Sweep examine all messages of a stream with interest retention. It is for
// the time after a restart, when all consumers are there again, because some may need
// fewer messages than before.
func (s *Stream) Recheck() {
	if s.retention() == api.RetentionInterest {
		s.sweepFor(nil, 0)
	}
}

// sweep is a search for messages that no consumer needs any more.
type sweep struct {
	active bool
	filter store.Filter // selects the messages to examine
	next   store.Seq
}

// sweepFor starts a sweep of the messages that match the filters, from a sequence on. A sweep in progress is widened to all messages.
func (s *Stream) sweepFor(filters []string, from store.Seq) {
	w := sweep{active: true, filter: store.NewFilter(filters...), next: from}
	if s.sweep.active {
		w.filter = store.Filter{}
		w.next = min(from, s.sweep.next)
	}
	s.sweep = w
}

// Sweep examines messages, up to the limit most, and removes those that no consumer needs. more means that there are
// further ones to examine.
func (s *Stream) Sweep(now int64, most int, out *Effects) (more bool, err error) {
	w := &s.sweep
	if !w.active || s.retention() != api.RetentionInterest {
		*w = sweep{}
		return false, nil
	}
	var gone seqset.Set
	begun := *w
	for ; most > 0 && s.retries == nil; most-- {
		s.messages.Spend(2)
		seq, err := s.messages.Next(w.filter, w.next)
		if err == nil {
			var subject string
			needed := true
			if subject, err = s.messages.Subject(seq); err == nil {
				needed, err = s.needed(subject, seq, nil)
			}
			if err == nil && !needed {
				gone.Add(uint64(seq), uint64(seq))
			}
		}
		if err == nil {
			w.next = seq + 1
		} else if s.postpone(err, now) == nil {
			*w = sweep{}
			if err = ignoreMissing(err); err != nil {
				return false, err
			}
			break
		}
	}
	if gone.Len() > 0 {
		_, _, err = s.change(&Op{Kind: OpRemoveSet, Time: now, Payload: gone.Append(nil)}, out)
		if s.postpone(err, now) != nil {
			*w = begun
			return false, nil
		}
	}
	return w.active && s.retries == nil, err
}
