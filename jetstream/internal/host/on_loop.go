package host

import (
	"bytes"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/port"
	"peregrine/jetstream/internal/reads"
	"peregrine/jetstream/internal/written"
	"peregrine/jetstream/store"
	"peregrine/jetstream/stream"
)

// The functions in this file run on a loop. The loop holds a sleeping shard and does a little work
// that uses only memory, so that its client need not wait until two threads have woken up.

// atRest reports whether the shard has no work and no output, and all its changes are safe. The
// caller holds the shard.
func (s *Shard) atRest() bool {
	return s.Waiting()+len(s.work)+len(s.pauses.busy)+len(s.gets.waiting) == 0 && s.output.Empty() &&
		s.engine.Err() == nil && s.engine.Mark() == s.engine.Durable()
}

// Submit is Post for the last batch of a loop's turn. The loop may store the first messages itself.
// The result is true if it has stored all of them.
func (b *Batch) Submit() (stored bool) {
	b.shard.publishNow(b)
	if len(b.items) > 0 {
		b.Post()
		return false
	}
	b.release()
	return true
}

// publishNow stores the first messages of a small batch, and removes them from the batch. It does so
// if the log commits records without a write, and the shard is at rest. Deliveries to consumers,
// timers and files remain work of the shard.
func (s *Shard) publishNow(b *Batch) {
	if !s.engine.Staging() || len(b.items) >= WakeItems || b.bytes >= wakeBytes || !b.onlyForLog() || !s.engine.Hold() {
		return
	}
	defer s.engine.Release()
	if !s.atRest() || s.engine.Full() || !b.items[0].light() {
		return
	}
	now := s.config.Env.Now()
	s.leaders.SetNow(now)
	n := 0
	for ok := true; ok; ok = n < len(b.items) && b.items[n].light() {
		b.items[n].stream.serve(&b.items[n])
		n++
	}
	s.leaders.CommitConsumers()
	s.output.Seal()
	s.scheduleWake()
	s.engine.Changed(now)
	if s.leaders.HasReady() {
		s.engine.Ring()
	}
	rest := copy(b.items, b.items[n:])
	clear(b.items[rest:])
	b.items = b.items[:rest]
}

// light reports whether a loop may store the message of an item.
func (i *Item) light() bool {
	if !i.stream.Leads() || i.stream.grouped || i.trial || i.Traced != nil {
		return false
	}
	subject, reply, header, payload := i.Parts()
	return i.stream.leader.Light(&stream.Message{Subject: subject, Reply: reply, Header: header, Payload: payload})
}

// GetNow answers a simple direct get if the shard is at rest. It returns false if the shard has to
// answer. The calling loop must have no batch for this shard, because the get would overtake it.
func (st *Stream) GetNow(in *port.Incoming) bool {
	s := st.shard
	if len(in.Header) > 0 && !written.OnlyOwnHeader(in.Header) || in.Trace != nil {
		return false
	}
	key, seq, ok := parseSimpleGet(in)
	if !ok || !s.engine.Hold() {
		return false
	}
	defer s.engine.Release()
	if !st.readable() || !s.atRest() || !s.roomForGets() {
		return false
	}
	if st.grouped && st.Linearizable() {
		// Only the gets of other clients wait for a confirmation, so this one may overtake them.
		if !st.guard.Witnessed(in.Header, OwnGet(in)) || !st.out.Safe() {
			return false
		}
	} else if !st.out.Idle() {
		return false
	}
	if st.grouped && (!st.Leads() && s.engine.Rung() || !st.guard.Fresh(in)) { // an entry may have arrived
		return false
	}
	if key != nil {
		seq = st.asset.Messages.LastOf(key)
	}
	var m store.Message
	if !st.asset.Messages.Peek(seq, &m) {
		return st.readNow(in, seq)
	}
	s.scratch.Return(st.answerNow(in, &m, s.scratch.Take()))
	return true
}

// answerNow sends the answer to a direct get, past the stream's queue. It appends the header of the
// answer to buf and returns the result.
func (st *Stream) answerNow(in *port.Incoming, m *store.Message, buf []byte) []byte {
	origin := st.origin(m)
	header := api.AppendDirect(buf, m.Header, &origin)
	b := st.shard.config.Env.Core.Batch()
	b.Add(port.Outgoing{Place: st.handle.Account.Place, To: in.Reply, Header: header, Payload: m.Payload})
	st.shard.output.Send(b, in.Loop, int64(max(len(header)+len(m.Payload), bufBytes))) // no batch takes less memory
	return header
}

// readNow starts the read for a message that is not in memory, and has the reader send the answer.
// The shard sleeps on. readNow returns false if the shard has to answer.
func (st *Stream) readNow(in *port.Incoming, seq store.Seq) bool {
	v, ok := st.asset.Messages.Attached(seq)
	if !ok || !v.Separate() || st.asset.Messages.Missed(&v) {
		return false
	}
	s := st.shard
	request := port.Incoming{Loop: in.Loop, Subject: bytes.Clone(in.Subject), Reply: bytes.Clone(in.Reply), Payload: bytes.Clone(in.Payload)}
	size := int64(v.Size() + bufBytes)
	s.output.Reserve(size)
	s.config.Read(reads.Job{Views: []store.View{v}, Done: func(msgs []store.Message) { // on a reader
		defer s.output.Delivered(size)
		if msgs[0].Seq != 0 {
			st.answerNow(&request, &msgs[0], nil)
			return
		}
		b := s.NewBatch()                           // the shard knows whether the message has moved
		b.add(ItemDirect, st, &request).Held = true // the store has reached its watermark
		b.Post()
	}})
	return true
}

// parseSimpleGet reads a request for the last message of a subject, or for one sequence.
func parseSimpleGet(in *port.Incoming) (key []byte, seq store.Seq, ok bool) {
	if key, named := directKey(in.Subject); named {
		return key, 0, len(in.Payload) == 0 && !bytes.ContainsAny(key, "*>")
	}
	digits, ok := bytes.CutPrefix(in.Payload, []byte(`{"seq":`))
	digits, closed := bytes.CutSuffix(digits, []byte{'}'})
	if !ok || !closed || len(digits) == 0 || len(digits) > 18 {
		return nil, 0, false
	}
	for _, c := range digits {
		if c < '0' || c > '9' {
			return nil, 0, false
		}
		seq = seq*10 + store.Seq(c-'0')
	}
	return nil, seq, digits[0] != '0'
}
