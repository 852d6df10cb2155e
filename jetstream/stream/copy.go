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
	copied := Message{Sourced: true}
	defer s.decider.forget(&copied)
	if err := s.decider.decideCopy(m, &copied); err != nil {
		return err
	}
	var ack api.PubAck
	s.carryOut(&copied, &ack, out)
	return ack.Error
}

// decideCopy is decide for the message m of a mirror's origin.
func (d *Decider) decideCopy(m *store.Message, copied *Message) *api.Error {
	d.read(m.Header)
	d.op = Op{Kind: OpStore, Time: m.Time, Seq: m.Seq, Subject: d.transformed(m.Subject), Header: m.Header, Payload: m.Payload}
	d.op.ID = d.header.Value(m.Header, api.HeaderMsgID)
	if err := d.checkSize(copied, true); err != nil {
		return err
	}
	if rollup := d.header.Rollup(m.Header); d.rollsUp() && rollup != api.RollupInvalid {
		d.op.Rollup = rollup
	}
	d.endSchedule()
	return d.checkRoom(copied, nil)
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
