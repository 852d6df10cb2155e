package leader

import (
	"cmp"
	"slices"
	"time"

	"peregrine/internal/formats/idlist"
	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/internal/base/timers"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/store"
)

// savedIDs holds the message ids that a stream has stored apart from their messages, in the hidden consumers of package idlist. An
// unreplicated file-backed stream adds to them, see stream.IDSaver. Any stream gets them from a restore.
//
// A checkpoint writes a whole consumer. So the ids are divided into parts of a bounded size. Only the newest part grows, and a part is
// deleted when its newest id expires.
type savedIDs struct {
	stream  *Stream
	timer   timers.Timer
	parts   []*idPart
	growing *idPart // nil: the next list begins a part
	bytes   int     // memory of all parts

	lists      [][]byte   // during Recover
	unrecalled []listedID // during Recover, by sequence
}

// idPart is one hidden consumer.
type idPart struct {
	asset         *engine.ConsumerAsset
	lists, bytes  int
	begun, newest int64 // times
}

// listedID locates an element of savedIDs.lists.
type listedID struct {
	seq          store.Seq
	list, offset uint32
}

const (
	idPartBytes = 2 << 20
	// A part grows for one duplicate window, and at least for idPartTime.
	idPartTime = 10 * time.Second
	// idListMemory is about the memory that a list needs beside its bytes, also in the stream's table of ids.
	idListMemory = 136
)

// idSaver is a stream as a stream.IDSaver.
type idSaver struct{ *Stream }

// SaveIDs implements stream.IDSaver.
func (s idSaver) SaveIDs(list []byte, newest idlist.ID) bool {
	ids := s.useSavedIDs()
	p := ids.growing
	if p == nil || p.bytes >= idPartBytes || s.set.now-p.begun >= int64(max(s.rules.Config().Window(), idPartTime)) {
		asset, err := s.journal.DefineConsumer(new(replica.ConsumerEntry(idlist.Entry[api.ConsumerConfig]())))
		if err != nil {
			return false // the engine reports a shard that has failed
		}
		p = &idPart{asset: asset, begun: s.set.now}
		ids.parts = append(ids.parts, p)
		ids.growing = p
	}
	state := p.asset.State
	state.SetAttribute(idlist.Key(p.lists), list)
	state.Stand(store.Position{Stream: newest.Seq}, store.Position{})
	_ = state.Commit() // the engine reports a consumer that has stopped
	ids.count(p, list, newest.Time)
	return true
}

func (s *Stream) useSavedIDs() *savedIDs {
	if s.savedIDs == nil {
		s.savedIDs = &savedIDs{stream: s}
		s.savedIDs.timer = timers.New(s.savedIDs)
	}
	return s.savedIDs
}

// count adds a list to the figures of a part. newest is the time of its last id.
func (ids *savedIDs) count(p *idPart, list []byte, newest int64) {
	p.lists++
	p.bytes += len(list) + idListMemory
	ids.bytes += len(list) + idListMemory
	p.newest = max(p.newest, newest)
	ids.arm(p)
}

// size returns the memory of the parts. ids may be nil.
func (ids *savedIDs) size() int {
	if ids == nil {
		return 0
	}
	return ids.bytes
}

// open loads a part. It drops the ids after the stream's last message, because their sequences are used again. A crash within an
// atomic batch leaves such ids.
func (ids *savedIDs) open(asset *engine.ConsumerAsset) {
	s := ids.stream
	p := &idPart{asset: asset}
	ids.parts = append(ids.parts, p)
	state := asset.State
	messages := s.rules.Messages()
	_, last := messages.Bounds()
	for _, a := range state.Attributes() {
		a.Value = ids.takeLosses(state, a)
		end := 0
		var newest int64
		for id, rest, ok := idlist.Cut(a.Value); ok && id.Seq <= last; id, rest, ok = idlist.Cut(rest) {
			ids.unrecalled = append(ids.unrecalled, listedID{id.Seq, uint32(len(ids.lists)), uint32(end)})
			end = len(a.Value) - len(rest)
			newest = min(id.Time, s.set.now)
		}
		if end < len(a.Value) {
			state.SetAttribute(a.Key, a.Value[:end])
		}
		ids.lists = append(ids.lists, a.Value)
		ids.count(p, a.Value[:end], newest)
	}
	state.Stand(store.Position{Stream: min(state.Delivered().Stream, last)}, store.Position{})
	_ = state.Commit() // the engine reports a consumer that has stopped
	s.rules.IDs().SavedThrough(state.Delivered().Stream)
	ids.arm(p)
}

// takeLosses moves the losses in a list of a restored part to the stream's store, and returns the remaining list.
func (ids *savedIDs) takeLosses(state *store.ConsumerState, a store.Attribute) []byte {
	s := ids.stream
	rest, losses := idlist.CutLosses(a.Value)
	for _, list := range losses {
		if err := s.rules.AddLosses(list); err != nil {
			s.env.Log.Errorf("JetStream stream '%s > %s' cannot restore its list of lost messages: %v", s.handle.Account.Name, s.handle.Name, err)
		}
	}
	if len(losses) > 0 {
		state.SetAttribute(a.Key, rest)
	}
	return rest
}

// order prepares recall after all parts were opened. ids may be nil.
func (ids *savedIDs) order() {
	if ids == nil {
		return
	}
	slices.SortStableFunc(ids.unrecalled, func(a, b listedID) int { return cmp.Compare(a.seq, b.seq) })
	ids.unrecalled = slices.CompactFunc(ids.unrecalled, func(a, b listedID) bool { return a.seq == b.seq })
}

// recall gives the rules the ids below a sequence, so that all ids arrive in order. ids may be nil.
func (ids *savedIDs) recall(below store.Seq) {
	const limitEvery = 4096
	if ids == nil {
		return
	}
	s := ids.stream
	for ; len(ids.unrecalled) > 0; ids.unrecalled = ids.unrecalled[1:] {
		at := ids.unrecalled[0]
		if at.seq >= below {
			return
		}
		s.rules.LearnRemoved(ids.lists[at.list][at.offset:], s.set.now)
		if len(ids.unrecalled)%limitEvery == 0 {
			s.memory.limitIDs(s)
		}
	}
	ids.lists = nil
	ids.unrecalled = nil
}

// dropDamaged deletes a part that cannot be opened. No client could do that.
func (s *Stream) dropDamaged(c *replica.StoredConsumer) {
	s.env.Log.Errorf("JetStream stream '%s > %s' has lost message IDs of removed messages, so it may store their retries again: %v",
		s.handle.Account.Name, s.handle.Name, c.Err)
	s.journal.DeleteConsumer(c.ID)
	s.set.shared.Health.Clear(c.ID)
}

// HoldsIDs reports whether a consumer of a stream's store has message ids. A restore point has RemovedIDs instead.
func HoldsIDs(s *Stream, c *engine.ConsumerAsset) bool {
	return s.savedIDs != nil && slices.ContainsFunc(s.savedIDs.parts, func(p *idPart) bool { return p.asset == c })
}

// RemovedIDs returns the ids and losses that a copy of a stream cannot learn from its messages. It may pause.
func RemovedIDs(s *Stream) [][]byte { return s.rules.IDs().Removed(s.set.now) }

// shift follows a jump of the clock. ids may be nil.
func (ids *savedIDs) shift(by int64) {
	if ids == nil {
		return
	}
	for _, p := range ids.parts {
		nanos.Shift(by, &p.begun, &p.newest)
	}
}

func (ids *savedIDs) expiry(p *idPart) int64 {
	return nanos.Add(p.newest, int64(ids.stream.rules.Config().Window()))
}

// arm lets the timer fire no later than at the expiry of the parts.
func (ids *savedIDs) arm(parts ...*idPart) {
	set := ids.stream.set
	for _, p := range parts {
		set.timers.Arm(&ids.timer, ids.expiry(p), set.now)
	}
}

// Fire implements timers.Owner.
func (ids *savedIDs) Fire() (more bool) { return ids.stream.fireLast(ids) }

// Title implements timers.Owner.
func (ids *savedIDs) Title() string { return "message IDs of " + ids.stream.Title() }

func (ids *savedIDs) ended() bool { return ids.stream.gone }

func (ids *savedIDs) tick() (more bool) {
	s := ids.stream
	if s.gone {
		return false
	}
	ids.parts = slices.DeleteFunc(ids.parts, func(p *idPart) bool {
		if ids.expiry(p) > s.set.now {
			return false
		}
		s.journal.DeleteConsumer(p.asset.ID())
		ids.bytes -= p.bytes
		if ids.growing == p {
			ids.growing = nil
		}
		return true
	})
	ids.arm(ids.parts...)
	s.memory.update(s)
	return false
}
