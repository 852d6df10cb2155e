package host

import (
	"peregrine/jetstream/consumer"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/replica"
	"peregrine/jetstream/store"
)

// An operator may let a stream whose replicas are all damaged go on with the best of them. The single founder of the new
// group then copies the readable part of its former replica, before it writes the stream's entry. The other servers fill
// its gaps, see salvage_gather.go. A restart goes on after the last copied message. The former replica moves to quarantine at the end.

// These bound one task of a salvage, which reads the disk on the shard.
const (
	salvageMessages = 256
	salvageBytes    = 1 << 20
)

// bestFormer returns the former replica with the newest message, or nil.
func (d *streamData) bestFormer() (best *engine.StreamAsset, last store.Seq) {
	for _, g := range d.former {
		if _, seq := g.Stream().Messages.Bounds(); seq >= last {
			best, last = g.Stream(), seq
		}
	}
	return best, last
}

// salvage copies the next part, or begins to gather it. It returns true when the stream has all that can be read. It runs
// in a task of the leader.
func (m *member) salvage() (complete bool, err error) {
	source, own := m.data.bestFormer()
	if source == nil {
		return true, nil
	}
	st, last := m.stream, max(own, store.Seq(m.wanted.SalvageTo))
	_, copied := st.asset.Messages.Bounds()
	m.salvagedTo = max(m.salvagedTo, copied)
	var read [1]store.Message
	for n, bytes := 0, 0; m.salvagedTo < last; n++ {
		if n == salvageMessages || bytes >= salvageBytes {
			return false, nil
		}
		switch seq, end, lost := source.Messages.Run(m.salvagedTo + 1); {
		case m.salvagedTo >= own:
			m.gather(m.salvagedTo+1, last)
			return false, nil
		case seq == 0:
			m.salvagedTo = own
		case lost:
			m.gather(seq, end)
			return false, nil
		case source.Messages.Load(seq, &read[0]) != nil:
			m.gather(seq, lastUnreadable(source.Messages, seq, min(end, seq+salvageMessages)))
			return false, nil
		default:
			if err := st.journal.RestoreMessages(m.wanted.Config, read[:], m.shard.leaders.Wall()); err != nil {
				return false, err
			}
			m.salvagedTo, bytes = seq, bytes+len(read[0].Payload)
		}
	}
	return true, m.finishSalvage(source, last)
}

// lastUnreadable returns the end of the unreadable messages that begin at seq, but at most limit.
func lastUnreadable(messages *store.Messages, seq, limit store.Seq) store.Seq {
	for seq < limit && messages.Load(seq+1, new(store.Message)) != nil {
		seq++
	}
	return seq
}

// finishSalvage keeps the sequences of lost messages from being used again, and copies the consumers.
func (m *member) finishSalvage(source *engine.StreamAsset, last store.Seq) error {
	st, env := m.stream, m.shard.config.Env
	if _, copied := st.asset.Messages.Bounds(); copied < last {
		if err := st.asset.Messages.Skip(last, m.shard.leaders.Wall()); err != nil {
			return err
		}
	}
	m.group.ForgetIDs()
	consumers := 0
	for _, c := range replica.ReadConsumers(source, env) {
		if c.Err != nil {
			continue
		}
		asset, err := st.journal.DefineConsumer(c.Entry)
		if err == nil {
			err = asset.State.Apply(salvagedState(c.Asset.State, source.Group().Reach().Gaps))
		}
		if err != nil {
			return err
		}
		consumers++
	}
	has, _ := st.asset.Messages.Held()
	env.Log.Warnf("JetStream %s goes on with %d messages from its damaged replicas, and with %d consumers", m.title(), has, consumers)
	return nil
}

// salvagedState returns the state of a consumer. Missing entries may have had deliveries that are still pending, so the
// consumer then returns to its ack floor.
func salvagedState(old *store.ConsumerState, gaps bool) *store.ConsumerChange {
	state := old.Whole()
	if gaps {
		state = consumer.Rewound(state)
	}
	return &state
}

// salvages does a part of a salvage, if the new leader has to. It returns true if promote must not go on now.
func (m *member) salvages() bool {
	st, role := m.stream, m.stream.out
	if !m.wanted.Salvaged || m.group == nil {
		return false
	}
	if entry, _, err := replica.ReadStream(st.asset.Meta()); err != nil || entry.Revision > 0 {
		return false
	}
	if m.gathering != nil {
		return true
	}
	complete, err := m.salvage()
	if err != nil {
		m.abdicate(err)
	} else if !complete && m.gathering == nil {
		st.Do(func() {
			if st.out == role {
				m.promote()
			}
		})
	}
	return err != nil || !complete
}
