package stream

import (
	"cmp"
	"encoding/json"
	"fmt"

	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
	"peregrine/jetstream/store/seqset"
)

// change applies an operation that this stream has decided, together with its
// consequences.
func (s *Stream) change(op *Op, out *Effects) (seq store.Seq, n uint64, err error) {
	if (op.Kind == OpStore || op.Kind == OpSkip) && op.Seq == 0 { // a mirror keeps the times of its origin
		op.Time = s.timestamp(op.Time)
	}
	if s.applied != nil {
		s.record(*op)
	}
	s.ids.saveBefore(op)
	if op.Rollup != api.RollupNone || len(op.Scheduler) > 0 {
		seq, n, err = s.applyReplacing(op, out)
	} else {
		seq, n, err = s.apply(op, out)
	}
	s.tellRemovals(op.Time)
	if len(s.removals.markers) > 0 {
		s.markAll(op.Time, out)
	}
	return seq, n, err
}

// record adds a copy of op to s.applied.
func (s *Stream) record(op Op) {
	op.copyTo(nil)
	s.applied = append(s.applied, op)
}

// applyReplacing is apply for a message that replaces others. Neither a failed read nor a crash during a pause may leave the
// message beside them.
func (s *Stream) applyReplacing(op *Op, out *Effects) (seq store.Seq, n uint64, err error) {
	var purges [2]Op
	var filters [2]store.Filter
	plan := store.Plan{Purges: appendFilters(filters[:0], appendReplaced(purges[:0], op, 0))}
	refused := s.messages.Prepared(plan, func() {
		s.messages.Unpaused(func() { seq, n, err = s.apply(op, out) })
	})
	return seq, n, cmp.Or(refused, err)
}

// appendFilters appends the filters of purges.
func appendFilters(dst []store.Filter, purges []Op) []store.Filter {
	for i := range purges {
		dst = append(dst, store.NewFilter(string(purges[i].Subject)))
	}
	return dst
}

// apply changes the store as an operation says. Only the leader applies operations: other replicas replay the records of its store. seq
// is the sequence of the stored message; n is the number of removed messages. An error other than store.ErrUnavailable means that the store
// has stopped, and that the stream accepts no more changes.
func (s *Stream) apply(op *Op, out *Effects) (seq store.Seq, n uint64, err error) {
	switch op.Kind {
	case OpStore:
		seq, err = s.applyStore(op, out)
	case OpSkip:
		seq, err = s.applySkip(op)
	case OpRemove:
		n, err = s.applyRemove(op)
	case OpRemoveSet:
		n, err = s.applyRemoveSet(op.Payload)
	case OpPurge:
		n, err = s.applyPurge(string(op.Subject), op.Seq, op.Keep, op.Time)
	case OpConfigure:
		err = s.applyConfigure(op, out)
	default:
		err = fmt.Errorf("stream: invalid operation: kind %d", op.Kind)
	}
	return seq, n, err
}

func (s *Stream) applyStore(op *Op, out *Effects) (store.Seq, error) {
	before := store.Seq(0)
	if s.republish != nil {
		before = s.messages.LastOf(op.Subject)
	}
	m := store.Message{
		Seq: s.next(op), Time: op.Time, TTL: op.TTL,
		Subject: op.Subject, Header: op.Header, Payload: op.Payload,
	}
	if err := s.messages.AppendAt(&m); err != nil {
		return 0, err
	}
	s.ids.remember(op, m.Seq)
	s.members.tellStored(op.Subject, m.Seq, op.Time)
	if s.config.AllowMsgSchedules && len(m.Header) > 0 {
		s.schedule(&m)
	}
	if err := s.replace(op, m.Seq); err != nil {
		return m.Seq, err
	}
	if s.republish != nil {
		out.repeat(s, &m, before)
	}
	return m.Seq, nil
}

// next returns the sequence that an operation uses.
func (s *Stream) next(op *Op) store.Seq {
	if op.Seq > 0 {
		return op.Seq
	}
	_, last := s.messages.Bounds()
	return last + 1
}

// applySkip uses up a sequence for a message that no consumer needs.
func (s *Stream) applySkip(op *Op) (store.Seq, error) {
	seq := s.next(op)
	if err := s.messages.Skip(seq, op.Time); err != nil {
		return 0, err
	}
	s.ids.remember(op, seq)
	return seq, s.replace(op, seq)
}

// replace removes the messages that message seq replaces.
func (s *Stream) replace(op *Op, seq store.Seq) (err error) {
	switch op.Rollup {
	case api.RollupSubject:
		_, err = s.applyPurge(string(op.Subject), seq, 0, op.Time)
	case api.RollupAll:
		_, err = s.applyPurge("", seq, 0, op.Time)
	}
	if err == nil && len(op.Scheduler) > 0 {
		_, err = s.applyPurge(string(op.Scheduler), 0, 0, op.Time)
	}
	return err
}

func (s *Stream) applyRemove(op *Op) (uint64, error) {
	subject, err := s.messages.Subject(op.Seq)
	if err != nil {
		return 0, ignoreMissing(err)
	}
	if op.Erase {
		err = s.messages.Erase(op.Seq)
	} else {
		err = s.messages.Remove(op.Seq)
	}
	if err != nil {
		return 0, err
	}
	s.note(op.Seq, subject)
	return 1, nil
}

func (s *Stream) applyRemoveSet(encoded []byte) (uint64, error) {
	set, _, err := seqset.Decode(encoded)
	if err != nil {
		return 0, err
	}
	return set.Len(), s.messages.RemoveSet(&set)
}

// Configure changes the stream's configuration. c must be valid and complete, like the one
// in Options.
func (s *Stream) Configure(c *api.StreamConfig, now int64, out *Effects) error {
	text, err := json.Marshal(c)
	if err != nil {
		return err
	}
	_, _, err = s.change(&Op{Kind: OpConfigure, Time: now, Payload: text}, out)
	return err
}

// applyConfigure changes the stream's configuration and applies the new limits at once.
func (s *Stream) applyConfigure(op *Op, out *Effects) error {
	c := new(api.StreamConfig)
	if err := json.Unmarshal(op.Payload, c); err != nil {
		return err
	}
	old := s.config
	for s.ids.expire(op.Time, tickIDs) { // otherwise a longer window would bring them back
		s.messages.Spend(tickIDs)
	}
	if Limits(c) != Limits(old) {
		s.ids.save(allIDs)
	}
	if err := s.adopt(c); err != nil {
		return err
	}
	if err := s.applyLimits(op.Time); err != nil {
		return err
	}
	s.reconfigured(old, out)
	return nil
}

// applyLimits gives the store the limits of the configuration. If the store cannot read now, Tick tries again.
func (s *Stream) applyLimits(now int64) error {
	limits := Limits(s.config)
	if limits == s.messages.Limits() {
		return nil
	}
	err := s.messages.SetLimits(limits)
	if r := s.postpone(err, now); r != nil {
		r.limits = true
		return nil
	}
	return err
}

// reconfigured applies the changes of the configuration other than limits.
func (s *Stream) reconfigured(old *api.StreamConfig, out *Effects) {
	if old.AllowAtomic && !s.config.AllowAtomic {
		s.batches.dropAtomic(out)
	}
	if old.AllowBatched && !s.config.AllowBatched {
		for _, b := range s.batches.fast {
			s.batches.dropFast(b)
		}
	}
	if old.Retention != s.config.Retention && s.config.Retention == api.RetentionInterest {
		s.sweepFor(nil, 0)
	}
}
