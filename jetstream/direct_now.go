package jetstream

import (
	"bytes"

	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// getNow answers a direct get on the loop that has taken it, if the shard is asleep, has told
// everything that happened, and has the message in memory. Then the client need not wait
// until two threads have woken up. It returns false if the shard has to answer.
func (s *Stream) getNow(in *Incoming) bool {
	js, shard := s.acc.js, s.shard
	f := &js.feeders[in.Loop]
	if len(in.Header) > 0 || in.Trace != nil || f.batches[shard.index] != nil {
		return false
	}
	key, seq, ok := simpleGet(in)
	if !ok || !shard.engine.Hold() {
		return false
	}
	defer shard.engine.Release()
	a := s.asset
	if a == nil || a.gone || !shard.rests() || !shard.roomForGets() {
		return false
	}
	messages := a.core.Messages()
	if key != nil {
		seq = messages.LastOf(key)
	}
	var m store.Message
	if !messages.Peek(seq, &m) {
		return a.readNow(in, seq)
	}
	origin := api.Origin{Stream: s.name, Subject: m.Subject, Seq: uint64(m.Seq), Time: m.Time}
	f.room = api.AppendDirect(f.room[:0], m.Header, &origin)
	b := js.core.Batch()
	b.Add(Outgoing{Place: s.acc.place, To: in.Reply, Header: f.room, Payload: m.Payload})
	shard.launch(b, in.Loop, int64(max(len(f.room)+len(m.Payload), roomBytes))) // no batch takes less memory
	return true
}

// simpleGet reads a request for the last message of a subject, or for one sequence.
func simpleGet(in *Incoming) (key []byte, seq store.Seq, ok bool) {
	_, rest, _ := bytes.Cut(in.Subject, []byte(directPrefix))
	_, key, named := bytes.Cut(rest, []byte{'.'})
	if named {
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

// rests reports whether the shard has nothing to do and nothing to tell. Whoever holds the
// shard may ask.
func (s *shard) rests() bool {
	s.inbox.mu.Lock()
	empty := len(s.inbox.batches)+len(s.inbox.calls) == 0
	s.inbox.mu.Unlock()
	return empty && len(s.work)+len(s.pauses.busy)+len(s.gets.waiting)+len(s.segments) == 0 && s.open == nil && s.failed == nil && s.engine.Mark() == s.engine.Durable()
}
