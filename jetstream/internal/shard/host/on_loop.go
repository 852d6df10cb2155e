package host

import (
	"bytes"
	"sync"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/state/output"
	"peregrine/jetstream/internal/state/reads"
	"peregrine/jetstream/internal/transport/watermarks"
	"peregrine/jetstream/store"
	"peregrine/jetstream/stream"
)

// The functions in this file run on a loop. The loop holds a sleeping shard and does a little work
// that uses only memory, so that its client need not wait until two threads have woken up.

// atRest reports whether the shard has no output and no work except for direct gets in its inbox, and all its
// changes are safe. The caller holds the shard.
func (s *Shard) atRest() bool {
	return s.inbox.others.Load() == 0 && len(s.pauses.behind)+len(s.gets.waiting) == 0 && s.output.Empty() &&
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
// if they need no write to the disk, and overtake no work. Deliveries to consumers,
// timers and files remain work of the shard.
func (s *Shard) publishNow(b *Batch) {
	if len(b.items) >= WakeItems || b.bytes >= wakeBytes || !b.needsNoWrite() || !s.engine.Hold() {
		return
	}
	defer s.engine.Release()
	resting := s.atRest() && s.inbox.msgs.Load() == 0
	mayStore := func(i *Item) bool { return (resting || i.stream.idleInMemory()) && i.light() }
	if s.engine.Full() || !mayStore(&b.items[0]) {
		return
	}
	now := s.config.Env.Now()
	s.leaders.SetNow(now)
	n := 0
	for ok := true; ok; ok = n < len(b.items) && mayStore(&b.items[n]) {
		b.items[n].stream.serve(&b.items[n])
		timeTask(b.items[n].stream, now, 1)
		n++
	}
	s.leaders.CommitConsumers()
	s.output.Seal()
	s.scheduleWake()
	if resting {
		s.engine.Changed(now)
	} else {
		s.engine.ChangedMemory(now)
	}
	s.storedByLoops += n
	if s.schedule.waiting() > 0 || s.storedByLoops >= TurnItems { // only a step of the shard balances its memory
		s.storedByLoops = 0
		s.engine.Ring()
	}
	rest := copy(b.items, b.items[n:])
	clear(b.items[rest:])
	b.items = b.items[:rest]
}

// idleInMemory reports whether the stream needs no log and has no work, whatever the other streams wait for. The caller holds the shard.
func (st *Stream) idleInMemory() bool {
	s := st.shard
	return st.inMemory && st.arrivals.items.Load() == 0 && !st.behind() && s.inbox.calls.Load() == 0 && len(s.gets.waiting) == 0 &&
		s.engine.Err() == nil
}

// needsNoWrite reports whether a batch has only publishes that are committed as soon as they are stored.
func (b *Batch) needsNoWrite() bool {
	staging := b.shard.engine.Staging()
	for i := range b.items {
		it := &b.items[i]
		if it.Kind != ItemPublish || it.stream.replicated.Load() || (!staging && !it.stream.inMemory) {
			return false
		}
	}
	return true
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
//
// The loop holds the shard only to find the message. The get takes effect then, and the memory of the message never changes.
// For a message in memory, loops mostly share the shard.
func (st *Stream) GetNow(in *port.Incoming) bool {
	s := st.shard
	key, seq, ok := parseSimpleGet(in.Subject, in.Header, in.Payload)
	if !ok || in.Trace != nil || s.inbox.getsOf[in.Loop].Load() > 0 || !s.engine.Share() {
		return false
	}
	if !mayGetNow(st, in) {
		s.engine.Unshare()
		return false
	}
	v, ok := store.SharedView(st.asset.Messages, sequenceOf(st, key, seq))
	s.engine.Unshare()
	if !ok {
		return getHolding(st, in, key, seq)
	}
	var m store.Message
	return v.Load(&m) == nil && st.answerNow(in, &m)
}

// sequenceOf returns the sequence for the results of parseSimpleGet.
func sequenceOf(st *Stream, key []byte, seq store.Seq) store.Seq {
	if key != nil {
		return st.asset.Messages.NewestOf(key)
	}
	return seq
}

// getHolding is GetNow for a get that changes the caches of the store.
func getHolding(st *Stream, in *port.Incoming, key []byte, seq store.Seq) bool {
	s := st.shard
	if !s.engine.Hold() {
		return false
	}
	if !mayGetNow(st, in) {
		s.engine.Release()
		return false
	}
	seq = sequenceOf(st, key, seq)
	var m store.Message
	if v, ok := st.asset.Messages.InMemory(seq); ok {
		s.engine.Release()
		return v.Load(&m) == nil && st.answerNow(in, &m)
	}
	defer s.engine.Release()
	if st.asset.Messages.Peek(seq, &m) { // m uses memory of the store
		return st.answerNow(in, &m)
	}
	return st.readNow(in, seq)
}

// mayGetNow reports whether the current content of the stream is a correct answer to a get. The caller holds or shares the
// shard, so mayGetNow changes nothing.
func mayGetNow(st *Stream, in *port.Incoming) bool {
	s := st.shard
	follows := !st.Leads() && st.guard != nil && st.guard.StillReadable() && !st.Linearizable()
	if (!st.Leads() && !follows) || !s.atRest() || !s.roomForGets() {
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
	return !st.grouped || ((st.Leads() || !s.engine.Rung()) && st.guard.Fresh(in)) // an entry may have arrived if the shard was rung
}

// answerBytes is about the memory of a batch with one small answer.
const answerBytes = 1 << 10

// headers has the memory for the headers of answerNow.
var headers = sync.Pool{New: func() any { return new(output.Scratch) }}

// answerNow sends the answer to a direct get, bypassing the stream's queue, and returns true. Any goroutine may call it.
func (st *Stream) answerNow(in *port.Incoming, m *store.Message) bool {
	scratch := headers.Get().(*output.Scratch)
	origin := st.origin(m)
	header := api.AppendDirect(scratch.Take(), m.Header, &origin)
	b := st.shard.config.Env.Core.Batch()
	b.Add(port.Outgoing{Namespace: st.handle.Account.Namespace, To: in.Reply, Header: header, Payload: m.Payload})
	st.shard.output.Send(b, requestLoop(st, in.Loop), int64(len(header)+len(m.Payload)+answerBytes))
	scratch.Return(header)
	headers.Put(scratch)
	return true
}

// readNow starts the read for a message that is not in memory, and has the reader send the answer. The shard stays asleep.
// readNow returns false if the shard has to answer.
func (st *Stream) readNow(in *port.Incoming, seq store.Seq) bool {
	v, ok := st.asset.Messages.Attached(seq)
	if !ok || !v.Separate() || st.asset.Messages.Missed(&v) {
		return false
	}
	st.prefetchBlock(&v)
	s := st.shard
	request := port.Incoming{Loop: in.Loop, Subject: bytes.Clone(in.Subject), Reply: bytes.Clone(in.Reply), Payload: bytes.Clone(in.Payload)}
	size := int64(v.Size() + bufBytes)
	s.output.Reserve(size)
	s.config.Read(reads.Job{Views: []store.View{v}, Done: func(msgs []store.Message) { // on a reader
		defer s.output.Delivered(size)
		if msgs[0].Seq != 0 {
			st.answerNow(&request, &msgs[0])
			return
		}
		b := s.NewBatch()                           // the shard knows whether the message has moved
		b.add(ItemDirect, st, &request).Held = true // the store has reached its watermark
		b.Post()
	}})
	return true
}

// parseSimpleGet reads a request for the last message of a subject, or for one sequence.
func parseSimpleGet(subject, header, body []byte) (key []byte, seq store.Seq, ok bool) {
	if len(header) > 0 && !watermarks.OnlyOwnHeader(header) {
		return nil, 0, false
	}
	if key, named := directKey(subject); named {
		return key, 0, len(body) == 0 && !bytes.ContainsAny(key, "*>")
	}
	digits, ok := bytes.CutPrefix(body, []byte(`{"seq":`))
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
