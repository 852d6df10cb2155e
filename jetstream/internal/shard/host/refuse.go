package host

import (
	"cmp"
	"strconv"
	"time"

	"peregrine/codec"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/fifo"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/state/output"
)

// In a cluster, the clients of a busy stream wait. Its work is refused if the stream stalls, or if a link to another server
// is not read, because that link carries the messages of many clients and streams. A refusal reveals nothing about its
// stream, so it overtakes the held output. Acknowledgements are lost, and lead to redeliveries.
//
// During a hand-over a refusal could be wrong, because the other server has a copy. Such items stay, unless the disk is full.

const (
	// BusyTimeout is the time for which work waits while it blocks a link, or while a quorum or disk space is missing.
	BusyTimeout = 500 * time.Millisecond
	// StallTimeout is the time for which work waits otherwise, if there is no progress. Stock clients wait for 5 s.
	StallTimeout = 4 * time.Second
)

// fullLog is the state of a shard whose log takes no records.
type fullLog struct {
	since    int64  // 0: the log is not full
	movedAt  int64  // the last change of progress
	progress uint64 // see engine.Engine.Progress
}

// deadline returns the time at which the waiting work is refused.
func (f *fullLog) deadline(s *Shard, now int64) int64 {
	if progress := s.config.Engine.Progress(); f.since == 0 || progress != f.progress {
		*f = fullLog{since: cmp.Or(f.since, now), movedAt: now, progress: progress}
	}
	if s.HoldsLink() || s.engine.DiskFull() {
		return f.since + int64(BusyTimeout)
	}
	return f.movedAt + int64(StallTimeout)
}

// refuse answers the clients of items that are not served. It returns the items that have to stay; their data is borrowed.
func refuse(items []Item, out *output.Queue) (staying []Item) {
	for k := range items {
		i := &items[k]
		st := i.stream
		if i.Kind == ItemNumbered {
			st.numbered.Decline(i.takeRecord())
			continue
		}
		shared := i.Kind != ItemDirect && i.Kind != ItemCall && st.grouped && st.overlap.Shares(i)
		if shared && !st.shard.engine.DiskFull() {
			staying = append(staying, *i)
			continue
		}
		i.NotServed("the stream is stalled or overloaded")
		refusal := api.PubAck{Error: api.ErrStreamTooManyRequests.Err(), Stream: st.handle.Name, Domain: st.shard.config.Env.Domain}
		switch _, reply, _, payload := i.Parts(); {
		case i.Kind == ItemCall:
			i.request.call.AnswerThrough(out)
			i.request.call.Fail(api.ErrClusterNotAvail.Err())
		case len(reply) == 0:
		case i.Kind == ItemPublish && st.handle.Config().NoAck: // the publisher awaits the answer of another receiver
		case shared: // the other server may take the message
		case i.Kind == ItemPublish && st.grouped && !st.replica.OnlyLeader(): // another leader may have stored it
		case i.Kind == ItemPublish:
			body := api.AppendPubAck(st.shard.scratch.Take(), &refusal)
			out.Answer(int(i.Loop), st.handle.Account.Namespace, reply, body)
			st.shard.scratch.Return(body)
		case i.Kind == ItemPull || i.Kind == ItemDirect:
			out.Add(i.StatusLoop(), &port.Outgoing{Namespace: st.handle.Account.Namespace, To: reply, Header: []byte(api.StatusTooManyRequests)})
			if i.Kind == ItemPull {
				out.Add(i.StatusLoop(), &port.Outgoing{Namespace: st.handle.Account.Namespace, To: reply, Header: pullEnd(payload)})
			}
		}
		if i.Traced != nil {
			i.Traced(port.Traced{Error: refusal.Error.Description})
		}
	}
	return staying
}

// pullEnd returns the status that ends a refused pull. Client libraries report a 429, but keep waiting for the messages of
// the request. Only this status makes them pull again.
func pullEnd(request []byte) []byte {
	r, _ := api.ParsePull(request) // the client of a malformed request gets the error when it asks again
	end := codec.AppendHeaderStatus(nil, 408, "Request Timeout")
	end = codec.AppendHeaderLine(end, "Nats-Pending-Messages", strconv.Itoa(max(r.Batch, 1)))
	return codec.AppendHeaderEnd(codec.AppendHeaderLine(end, "Nats-Pending-Bytes", strconv.Itoa(max(r.MaxBytes, 0))))
}

// RefuseBacklog refuses the messages of clients in the stream's backlog.
func (st *Stream) RefuseBacklog() {
	out := st.shard.output.Queue(nil)
	backlog, left := st.backlog.tasks, st.backlog.tasks[:0]
	for _, t := range backlog {
		if staying := refuse(t.items, &out); len(staying) < len(t.items) {
			before := t.bytes
			t.items = staying
			t.bytes = min(int64(len(staying)), 1) * ItemBytes
			for k := range staying {
				t.bytes += staying[k].Size()
			}
			st.shard.addBacklog(&st.backlog.size, t.bytes-before)
			if len(staying) == 0 {
				continue
			}
		}
		left = append(left, t)
	}
	clear(backlog[len(left):])
	st.backlog.tasks = left
}

// watchFullLog refuses the messages that block clients while the local log is full, because no turn runs then.
func (s *Shard) watchFullLog(now int64) {
	if !s.hasReplicas || !s.engine.Full() || s.engine.Err() != nil {
		s.fullLog.since = 0
		return
	}
	if at := s.fullLog.deadline(s, now); now < at {
		s.engine.Wake(at)
		return
	}
	out := s.output.Queue(nil)
	for _, st := range s.pauses.behind {
		if st.backlog.size.full.Load() {
			st.RefuseBacklog()
		}
	}
	if g := &s.gets; g.size.full.Load() {
		refuse(g.waiting, &out)
		g.waiting = nil
		s.addBacklog(&g.size, -g.size.bytes.Load())
	}
	if s.inbox.full.Load() {
		s.takeBatches(false)
		for _, streams := range []*fifo.Queue[*Stream]{&s.schedule.busy, &s.schedule.fresh} {
			for range streams.Len() {
				st := streams.Pop()
				streams.Push(st)
				refuseArrivals(st, &out)
			}
		}
	}
	s.output.Seal()
}

// refuseArrivals empties a stream's part of the inbox.
func refuseArrivals(st *Stream, out *output.Queue) {
	for r := st.arrivals.first; r != nil; r = st.arrivals.first {
		if r.after != nil {
			st.takeArrivals()
			continue
		}
		items, _, size := cutTask(r.items, TurnItems, false)
		ended := st.arrivals.take(len(items), size)
		staying := refuse(items, out)
		for k := range staying {
			st.postpone(task{items: staying[k : k+1]})
		}
		if ended {
			st.shard.endRun(r.batch)
		}
	}
}
