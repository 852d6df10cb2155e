package stream

import (
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// Copy stores a message of this mirror's origin, with the same sequence and time. The origin has
// checked the conditions in its headers. Sizes, room and rollups follow the mirror's own settings.
// A message at or before the last one counts as stored.
func (s *Stream) Copy(m *store.Message, out *Effects) *api.Error {
	if _, last := s.messages.Bounds(); m.Seq <= last {
		return nil
	}
	s.read(m.Header)
	s.op = Op{Kind: OpStore, Time: m.Time, Seq: m.Seq, Subject: s.transformed(m.Subject), Header: m.Header, Payload: m.Payload}
	defer func() { s.op = Op{} }() // it refers to memory that others share
	s.op.ID = s.header.Value(m.Header, api.HeaderMsgID)
	if err := s.checkSize(&s.op, true); err != nil {
		return err
	}
	if rollup := s.header.Rollup(m.Header); s.rollsUp() && rollup != api.RollupInvalid {
		s.op.Rollup = rollup
	}
	s.endSchedule()
	if err := s.checkRoom(nil); err != nil {
		return err
	}
	var ack api.PubAck
	s.carryOut(&ack, out)
	return ack.Error
}

// Advance makes seq+1 the next sequence of a mirror, because the origin has no message
// before it.
func (s *Stream) Advance(seq store.Seq, now int64, out *Effects) error {
	op := Op{Kind: OpSkip, Time: now, Seq: seq}
	if msgs, _ := s.messages.Held(); msgs == 0 {
		op = Op{Kind: OpPurge, Time: now, Seq: seq + 1}
	}
	_, _, err := s.change(&op, out)
	return err
}
