package engine

import (
	"bytes"
	"slices"

	"peregrine/internal/base/fields"
	"peregrine/jetstream/store"
)

// keptIDs are the message ids of the duplicate window on every replica. A new leader needs them at
// once, also those of messages that are gone. Only a leader looks ids up, so they are a plain list.
//
//	recordID        end of the id's window | id
//	recordIDChunk   until | last | ids
//	id              sequence | time | length | bytes
type keptIDs struct {
	from   store.Seq // earlier messages may have ids that are not in chunks
	chunks []idChunk // oldest first
}

type idChunk struct {
	until int64     // all its ids have expired at this time
	last  store.Seq // of its newest id
	ids   []byte    // only grows
}

const (
	idChunkBytes = 64 << 10
	// idsSaved bounds the ids in a checkpoint. A new leader reads older ones from their messages.
	idsSaved = 4 << 20
	// idsSavedMost is the bound if some of these messages are gone, as in a work queue.
	idsSavedMost = 32 << 20
)

// KeepID stores the id of a message on all replicas, at least until the given time. id is borrowed.
// Only the leader may call KeepID.
func (g *Group) KeepID(id []byte, seq store.Seq, at, until int64) {
	c := g.content
	record := fields.Append(g.memory.scratch[:0], uint64(until), uint64(seq), uint64(at), uint64(len(id)))
	record = append(record, id...)
	g.memory.scratch = record
	c.capture(0, recordID, nil, record)
	c.ids.replay(recordID, &fields.Reader{Rest: record})
}

// ForgetIDs reports that messages were stored without KeepID, such as those of an archive. Only the
// leader may call it.
func (g *Group) ForgetIDs() {
	c := g.content
	_, last := c.messages.Bounds()
	record := fields.Append(nil, uint64(last+1))
	c.capture(0, recordIDsFrom, nil, record)
	c.ids.replay(recordIDsFrom, &fields.Reader{Rest: record})
}

// KeptFrom returns the first sequence from which KeptIDs has the ids of all messages.
func (g *Group) KeptFrom() store.Seq { return max(g.content.ids.from, 1) }

// KeptIDs calls visit for the ids of KeepID, oldest first. Some may have expired. id is borrowed.
func (g *Group) KeptIDs(visit func(id []byte, seq store.Seq, at int64)) {
	for _, chunk := range g.content.ids.chunks {
		for f := (fields.Reader{Rest: chunk.ids}); len(f.Rest) > 0; {
			seq, at, id := readID(&f)
			if !f.Failed() {
				visit(id, seq, at)
			}
		}
	}
}

// keptIDBytes returns the memory of a group's full chunks of ids. g may be nil.
func keptIDBytes(g *Group) int64 {
	if g == nil || g.content == nil {
		return 0
	}
	return int64(max(len(g.content.ids.chunks)-1, 0)) * idChunkBytes
}

func readID(f *fields.Reader) (seq store.Seq, at int64, id []byte) {
	return store.Seq(f.Number()), int64(f.Number()), f.Bytes()
}

func (k *keptIDs) replay(kind uint8, f *fields.Reader) {
	switch kind {
	case recordIDsFrom:
		*k = keptIDs{from: store.Seq(f.Number())}
	case recordIDChunk:
		chunk := idChunk{until: int64(f.Number()), last: store.Seq(f.Number())}
		chunk.ids = bytes.Clone(f.Rest)
		k.chunks = append(k.chunks, chunk)
	case recordID:
		until := int64(f.Number())
		encoded := f.Rest
		seq, at, _ := readID(f)
		if f.Done() {
			k.add(encoded, seq, at, until)
		}
	}
}

func (k *keptIDs) add(encoded []byte, seq store.Seq, at, until int64) {
	if n := len(k.chunks); n == 0 {
		k.chunks = append(k.chunks, idChunk{})
	} else if len(k.chunks[n-1].ids)+len(encoded) > idChunkBytes {
		k.expire(at)
		k.chunks = append(k.chunks, idChunk{ids: make([]byte, 0, idChunkBytes)})
	}
	chunk := &k.chunks[len(k.chunks)-1]
	chunk.until = max(chunk.until, until)
	chunk.last = seq
	chunk.ids = append(chunk.ids, encoded...)
}

// expire drops the chunks whose ids have all expired. A chunk from a clock that was ahead is dropped with a later one.
func (k *keptIDs) expire(now int64) {
	n := 0
	for i, chunk := range k.chunks {
		if chunk.until < now {
			n = i + 1
			k.from = max(k.from, chunk.last+1)
		}
	}
	if k.chunks = slices.Delete(k.chunks, 0, n); len(k.chunks) == 0 {
		k.chunks = nil
	}
}

// worthSaving returns the size of the ids for a checkpoint.
func (k *keptIDs) worthSaving(m *store.Messages) int {
	if len(k.chunks) == 0 {
		return 0
	}
	oldest, _, _ := readID(&fields.Reader{Rest: k.chunks[0].ids})
	first, last := m.Bounds()
	if held, _ := m.Held(); first > oldest || held < uint64(last-first+1) {
		return idsSavedMost
	}
	return idsSaved
}

// newest returns the newest chunks, of about that size, and the sequence from which they are complete.
func (k *keptIDs) newest(most int) (from store.Seq, chunks []idChunk) {
	n := len(k.chunks)
	for size := 0; n > 0 && size < most; n-- {
		size += len(k.chunks[n-1].ids)
	}
	from = k.from
	if n > 0 {
		from = max(from, k.chunks[n-1].last+1)
	}
	return from, slices.Clone(k.chunks[n:])
}

func (c idChunk) appendRecord(dst []byte) []byte {
	return appendRecord(dst, 0, recordIDChunk, fields.Append(nil, uint64(c.until), uint64(c.last)), c.ids)
}
