package stream

import (
	"cmp"
	"errors"
	"slices"
	"strconv"

	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
	"peregrine/sublist"
)

// Purge removes the messages that a request selects, and returns their number.
func (s *Stream) Purge(r *api.StreamPurgeRequest, now int64, out *Effects) (uint64, *api.Error) {
	switch {
	case r.Sequence > 0 && r.Keep > 0:
		return 0, api.ErrBadRequest.Err()
	case s.config.Sealed:
		return 0, api.ErrStreamSealed.Err()
	case s.config.DenyPurge:
		return 0, api.ErrStreamPurgeFailed.With("stream purge not permitted")
	}
	op := Op{Kind: OpPurge, Time: now, Seq: store.Seq(r.Sequence), Subject: []byte(r.Subject), Keep: r.Keep}
	_, n, err := s.change(&op, out)
	if err != nil {
		return n, api.ErrStreamGeneral.WithError(err)
	}
	return n, nil
}

// Delete removes one message.
func (s *Stream) Delete(r *api.MsgDeleteRequest, now int64, out *Effects) *api.Error {
	first, last := s.messages.Bounds()
	seq := store.Seq(r.Seq)
	switch {
	case s.messages.AcceptLoss(seq): // this removes no data
		return nil
	case s.config.Sealed:
		return api.ErrStreamSealed.Err()
	case s.config.DenyDelete:
		return api.ErrStreamMsgDeleteFailed.With("message delete not permitted")
	case s.config.Storage == api.StorageMemory: // same error for all missing messages
	case seq > last:
		return api.ErrStreamMsgDeleteFailed.With("stream store EOF")
	case seq < first:
		return api.ErrStreamMsgDeleteFailed.With("no message found")
	}
	_, n, err := s.change(&Op{Kind: OpRemove, Time: now, Seq: seq, Erase: !r.NoErase}, out)
	switch {
	case err != nil:
		return api.ErrStreamMsgDeleteFailed.WithError(err)
	case n == 0:
		return api.ErrSequenceNotFound.With(strconv.FormatUint(r.Seq, 10))
	}
	return nil
}

// GiveUp removes a message that cannot be read, whatever the configuration allows. No older message takes its place.
func (s *Stream) GiveUp(seq store.Seq, now int64, out *Effects) error {
	loss := s.messages.LossOf(seq)
	if _, _, err := s.change(&Op{Kind: OpRemove, Time: now, Seq: seq}, out); err != nil {
		return err
	}
	return s.AddLosses(loss)
}

// AddLosses adds a result of store.Queries.Losses, unless another replica may be unable to read it.
func (s *Stream) AddLosses(list []byte) error {
	if s.olderReplicas() {
		return nil
	}
	return s.messages.AddLosses(list)
}

// applyPurge removes the messages that match a filter below a sequence, except the
// newest keep. If all messages are purged and below is beyond the last sequence, below
// becomes the next sequence.
func (s *Stream) applyPurge(filter string, below store.Seq, keep uint64, now int64) (uint64, error) {
	if filter == ">" {
		filter = ""
	}
	p := store.Purge{Before: below, Keep: keep}
	if filter != "" {
		p.Filter = store.NewFilter(filter)
	}
	whole := filter == "" && keep == 0 // then the store does not report each message
	if whole {
		s.tellRemovals(now) // before the purge, so that consumers count only the messages that are left
	}
	n, err := s.messages.Purge(p)
	if whole && n > 0 { // also if a failed read has interrupted the purge
		s.tellPurge(now)
	}
	if err != nil && !errors.Is(err, store.ErrNotFound) {
		return n, err
	}
	if !whole {
		s.tellPassed(cmp.Or(filter, ">"), p.Filter, now)
	}
	return n, nil
}

// tellPassed tells members that a purge removed all matching messages below a sequence. For a member that selects only purged subjects,
// that sequence is the next message on those subjects. For other members that select some of them, it is the stream's first sequence.
func (s *Stream) tellPassed(filter string, purged store.Filter, now int64) {
	first, last := s.messages.Bounds()
	below := store.Seq(0) // found when a member needs it
	affected := s.members.all
	if sublist.IsValidPublishSubject(filter) { // each rollup and each schedule purges one subject
		subject := s.members.bytesOf(filter)
		affected = slices.Concat(s.members.active.match(subject), s.members.suspended.match(subject))
	}
	for _, m := range affected {
		s.messages.Spend(1)
		all, some := len(m.filters) > 0, len(m.filters) == 0
		for _, f := range m.filters {
			within := sublist.SubsetMatch(f, filter)
			all = all && within
			some = some || within || sublist.SubsetMatch(filter, f)
		}
		switch {
		case all:
			if below == 0 {
				next, err := s.messages.Next(purged, first)
				if ignoreMissing(err) != nil {
					next = first // a matching message may be anywhere
				}
				below = cmp.Or(next, last+1)
			}
			m.consumer.Passed(below, now)
		case some:
			m.consumer.Passed(first, now)
		}
	}
}
