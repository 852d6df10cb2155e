package watermarks

import (
	"bytes"
	"encoding/json"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/state/assignment"
)

// A Table has the acknowledged writes of one server's clients, by stream. It implements peers.Writes.
type Table struct {
	find  func(account string, name []byte) *assignment.Stream
	clock func() time.Duration

	recent atomic.Pointer[entry] // of the last acknowledgement
	// untrackedAt is the last time at which a write was not kept, because its stream was unknown or has been dropped. Each new
	// entry begins with a change at that time.
	untrackedAt atomic.Int64

	followers sync.Map // Follower by raft.GroupID

	mu      sync.RWMutex // guards the rest
	entries map[key]*entry
	dropAt  int // number of entries at which those of deleted streams are dropped
}

type key struct{ account, stream string }

// entry has the writes to one stream. An acknowledgement reads no clock: the next get gives it a time.
type entry struct {
	key

	mu        sync.Mutex // guards the rest
	id        assignment.ID
	watermark Watermark
	acked     bool // watermark.Acked is outdated
}

// entriesLeast is the number of entries below which none is dropped.
const entriesLeast = 1024

// New returns an empty table. find is assignment.View.Stream, and clock is monotonic.
func New(find func(account string, name []byte) *assignment.Stream, clock func() time.Duration) *Table {
	return &Table{find: find, clock: clock, entries: map[key]*entry{}, dropAt: entriesLeast}
}

// Now returns the present time for watermarks, which is never 0.
func (t *Table) Now() time.Duration { return max(t.clock(), 1) }

// Acknowledged implements peers.Writes.
func (t *Table) Acknowledged(account string, payload []byte) bool {
	name, seq, ok := parseAck(payload)
	if !ok {
		return false
	}
	e := t.recent.Load()
	if e == nil || e.stream != string(name) || e.account != account {
		if e = t.entry(account, name); e == nil {
			t.noteUntracked()
			return false
		}
		t.recent.Store(e)
	}
	t.note(e, seq)
	return true
}

// Stored reports a sequence that a client is about to get from a producer of this server.
func (t *Table) Stored(account, stream string, seq uint64) {
	if e := t.entry(account, []byte(stream)); e != nil {
		t.note(e, seq)
	} else {
		t.noteUntracked()
	}
}

// parseAck reads the stream and the sequence of the acknowledgement of a publish.
func parseAck(payload []byte) (stream []byte, seq uint64, ok bool) {
	const beforeSeq = `","seq":`
	if !peers.LooksAcknowledged(payload) {
		return nil, 0, false
	}
	rest := payload[len(peers.AckStart):]
	end := bytes.IndexByte(rest, '"')
	if end < 0 {
		return nil, 0, false
	}
	stream, rest = rest[:end], rest[end:]
	if bytes.IndexByte(stream, '\\') >= 0 {
		return parseEscapedAck(payload)
	}
	if !bytes.HasPrefix(rest, []byte(beforeSeq)) { // a domain comes first
		if end = bytes.Index(rest[:min(len(rest), ackBytesMax)], []byte(beforeSeq)); end < 0 {
			return nil, 0, false
		}
		rest = rest[end:]
	}
	seq, _ = cutNumber(rest[len(beforeSeq):])
	return stream, seq, true
}

// ackBytesMax bounds the search in a message that only begins like an acknowledgement.
const ackBytesMax = 4 << 10

func parseEscapedAck(payload []byte) (stream []byte, seq uint64, ok bool) {
	var ack struct {
		Stream string `json:"stream"`
		Seq    uint64 `json:"seq"`
	}
	if len(payload) > ackBytesMax || json.Unmarshal(payload, &ack) != nil {
		return nil, 0, false
	}
	return []byte(ack.Stream), ack.Seq, true
}

// note takes an acknowledged sequence. A lower one than before is a duplicate, or the stream has begun again. The
// earlier publishes then count as a change, so a sequence that is too high does not stay.
func (t *Table) note(e *entry, seq uint64) {
	e.mu.Lock()
	if seq < e.watermark.Seq {
		e.watermark.Changed = t.Now()
	}
	e.watermark.Seq = seq
	e.acked = true
	e.mu.Unlock()
}

func (t *Table) noteUntracked() { t.untrackedAt.Store(int64(t.Now())) }

// Led reports that a leadership on this server ends, which has acknowledged no sequence above last.
func (t *Table) Led(account, stream string, last uint64) {
	if e := t.entry(account, []byte(stream)); e != nil {
		e.mu.Lock()
		e.watermark.Seq = max(e.watermark.Seq, last)
		e.acked = true
		e.mu.Unlock()
	}
}

// Changed reports a write without a sequence, before its client gets the answer.
func (t *Table) Changed(account, stream string) {
	e := t.entry(account, []byte(stream))
	if e == nil {
		t.noteUntracked()
		return
	}
	e.mu.Lock()
	e.watermark.Changed = t.Now()
	e.mu.Unlock()
}

// Watermark returns the watermark of a get from a client of this server. id is that of the stream that would answer.
func (t *Table) Watermark(account string, stream []byte, id assignment.ID) Watermark {
	e := t.entry(account, stream)
	if e == nil {
		return Watermark{Changed: t.Now()}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.acked {
		e.watermark.Acked = t.Now()
	}
	if e.id != id {
		e.watermark.Changed = t.Now()
	}
	e.acked = false
	e.id = id
	return e.watermark
}

// AppendHeader implements peers.Writes.
func (t *Table) AppendHeader(dst []byte, account string, subject, header []byte) []byte {
	name := StreamOf(subject)
	s := t.find(account, name)
	if s == nil || s.Group == 0 {
		return dst
	}
	if w, ok := t.witness(s.Group); ok {
		return appendWitness(dst, header, w)
	}
	watermark := t.Watermark(account, name, s.ID)
	return appendWatermark(dst, header, watermark, t.Now())
}

// StreamOf returns the name of the stream in the subject of a direct get, or nil.
func StreamOf(subject []byte) []byte {
	rest, ok := bytes.CutPrefix(subject, []byte(peers.GetPrefix))
	if !ok {
		return nil
	}
	name, _, _ := bytes.Cut(rest, []byte{'.'})
	return name
}

// entry returns the entry of a stream. It is nil if the stream has none and is not known.
func (t *Table) entry(account string, stream []byte) *entry {
	t.mu.RLock()
	e := t.entries[key{account, string(stream)}]
	t.mu.RUnlock()
	if e != nil {
		return e
	}
	s := t.find(account, stream)
	if s == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	k := key{account, string(stream)}
	if e = t.entries[k]; e != nil {
		return e
	}
	if len(t.entries) >= t.dropAt {
		t.dropDeleted()
	}
	e = &entry{key: k, id: s.ID, watermark: Watermark{Changed: time.Duration(t.untrackedAt.Load())}}
	t.entries[k] = e
	return e
}

// dropDeleted bounds the table by twice the number of streams. The caller holds the lock.
func (t *Table) dropDeleted() {
	before := len(t.entries)
	maps.DeleteFunc(t.entries, func(k key, _ *entry) bool { return t.find(k.account, []byte(k.stream)) == nil })
	t.dropAt = max(2*len(t.entries), entriesLeast)
	if len(t.entries) < before {
		t.noteUntracked()
		t.recent.Store(nil)
	}
}
