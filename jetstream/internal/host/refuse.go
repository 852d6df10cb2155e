package host

import (
	"slices"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/output"
	"peregrine/jetstream/internal/port"
)

// In a cluster, a client that is not read may be a route, which carries the messages of many clients and streams. So
// work that cannot begin is refused after busyPatience. A refusal reveals nothing of its stream, so it overtakes the
// held output. Acknowledgements are lost, and lead to redeliveries.

// refuse answers the clients of items that are not served.
func refuse(items []item, out *output.Queue) {
	for k := range items {
		i := &items[k]
		st := i.stream
		refusal := api.PubAck{Error: api.ErrStreamTooManyRequests.Err(), Stream: st.handle.Name, Domain: st.shard.config.Env.Domain}
		switch _, reply, _, _ := i.parts(); {
		case i.kind == itemCall:
			i.request.call.AnswerThrough(out)
			i.request.call.Fail(api.ErrClusterNotAvail.Err())
		case len(reply) == 0:
		case i.kind != itemDirect && st.grouped && st.member.overlaps(): // the other server may take the message
		case i.kind == itemPublish && (i.ticket.Again || st.grouped && !st.member.onlyLeader()): // another leader may have stored it
		case i.kind == itemPublish:
			body := api.AppendPubAck(st.shard.scratch.Take(), &refusal)
			out.Answer(int(i.loop), st.handle.Account.Place, reply, body)
			st.shard.scratch.Return(body)
		case i.kind == itemPull || i.kind == itemDirect:
			out.Add(int(i.loop), &port.Outgoing{Place: st.handle.Account.Place, To: reply, Header: []byte(api.StatusTooManyRequests)})
		}
		if i.traced != nil {
			i.traced(port.Traced{Error: refusal.Error.Description})
		}
	}
}

// refuseBacklog refuses the messages of clients in the stream's backlog.
func (st *Stream) refuseBacklog() {
	out := st.shard.output.Queue(nil)
	st.pause.backlog = slices.DeleteFunc(st.pause.backlog, func(t task) bool {
		if refuse(t.items, &out); len(t.items) > 0 {
			st.shrinkBacklog(t.bytes)
		}
		return len(t.items) > 0
	})
}

// watchFullLog refuses the messages that hold clients while the local log is full, because no turn runs then.
func (s *Shard) watchFullLog(now int64) {
	if len(s.data) == 0 || !s.engine.Full() || s.engine.Err() != nil {
		s.fullAt = 0
		return
	}
	if s.fullAt == 0 {
		s.fullAt = now
	}
	if at := s.fullAt + int64(busyPatience); now < at {
		s.engine.Wake(at)
		return
	}
	out := s.output.Queue(nil)
	for _, st := range s.pauses.busy {
		if st.Backlog() >= BacklogMax {
			st.refuseBacklog()
		}
	}
	if g := &s.gets; g.bytes.Load() >= GetsWaitingMax {
		refuse(g.waiting, &out)
		g.waiting = nil
		g.bytes.Store(0)
		s.config.Env.Core.Room()
	}
	if s.inbox.full.Load() {
		s.inbox.mu.Lock()
		s.takeBatches()
		s.inbox.mu.Unlock()
		for _, b := range s.work {
			refuse(b.items[s.next:], &out)
			s.next = 0
			s.handled(b)
		}
		s.work = nil
	}
	s.output.Seal()
}

// overlaps reports whether another server may have a copy of each message, see handover.go.
func (m *member) overlaps() bool { return m.handing != nil || m.standby != nil || m.unflushed > 0 }

// onlyLeader reports whether the member leads and reaches a majority, so that no other member has taken over.
func (m *member) onlyLeader() bool {
	if m.growing {
		return true
	}
	if !m.stream.Leads() || m.group == nil || m.group.Raft() == nil {
		return false
	}
	status, reached := m.group.Raft().Status(), 1
	for _, f := range status.Followers {
		if f.Reachable && slices.Contains(status.Members.Voters, f.Replica) {
			reached++
		}
	}
	return 2*reached >= len(status.Members.Voters) // the other half alone elects nobody
}

// exists reports whether the cluster still has the member's stream.
func (m *member) exists() bool { return m.cluster.config.View.ByID(m.wanted.ID) != nil }
