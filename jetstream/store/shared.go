package store

import (
	"bytes"

	"github.com/cespare/xxhash/v2"

	"peregrine/jetstream/store/internal/format"
)

// sharingLog is a DirectLog that lets several messages share a direct chunk. A chunk for each
// message of 16 KiB would waste a fifth of the file on padding.
type sharingLog interface {
	// Shares reports whether a record of size bytes should go to a shared chunk. It is asked
	// once for each record of a suitable size.
	Shares(size int) bool
	// AppendShared adds the reference to a record of size bytes in d. The first reference of a chunk
	// comes with end. The log must call end before it reads a reference or uses d.
	AppendShared(kind uint8, reference []byte, size int, d *Direct, end func())
}

// sharedChunk is a direct chunk that still takes records. Its length and checksum are unknown
// until it ends, so its head and its references are completed then. Each reference names the
// whole chunk, and so stays valid if a crash loses the later ones.
type sharedChunk struct {
	b          *block
	c          *chunk // nil: no chunk is open
	references [][]byte
	spare      []byte // for further references; the log borrows the earlier ones
}

// sharedMost is the most records in a shared chunk. With the default size of chunks, each has at least 2 KiB.
const sharedMost = 64

// placeShared puts a message into a shared chunk, and logs a reference to it. It returns false if
// the message has to take another way.
func (dw *directWriter) placeShared(b *block, m *Message, size int) bool {
	s := dw.stream
	log, ok := s.options.Log.(sharingLog)
	if !ok || s.full || size > s.options.ChunkBytes || !log.Shares(size) || !dw.roomForDirect(size) {
		return false
	}
	var end func()
	if !dw.shared.takes(b, size, s.options.ChunkBytes) {
		dw.beginShared(b)
		end = dw.endShared
	}
	c := dw.shared.c
	within := c.size
	c.size += uint32(size)
	c.place.Stored = c.size
	records := c.direct.buf[format.ChunkHead:][:c.size:c.size]
	format.PutRecord(records[within:], m, s.identity)
	if c.direct.run == nil {
		c.mem = records
		s.cache.add(b, size)
	}
	s.blockFiles.takeUpTo(b, c.place.End())

	room := dw.shared.roomForReference(format.ReferenceHead+format.RecordMin+len(m.Subject), (s.options.ChunkBytes-int(within))/size)
	reference := format.AppendReference(room, m, b.key(), c.place, s.identity)
	little.PutUint32(reference[20:], within)
	dw.shared.references = append(dw.shared.references, reference)
	log.AppendShared(logShared, reference, size, c.direct, end)
	s.cache.fit(nil)
	return true
}

// roomForReference returns an empty slice with room for size bytes. The chunk has room for so many records like the present one.
func (o *sharedChunk) roomForReference(size, records int) []byte {
	if len(o.spare) < size {
		o.spare = make([]byte, size*records)
	}
	room := o.spare[:0:size]
	o.spare = o.spare[size:]
	return room
}

// takes reports whether the next record of b fits, and directly follows the chunk in both the block and its file.
func (o *sharedChunk) takes(b *block, size, limit int) bool {
	c := o.c
	return c != nil && o.b == b && o.unchanged() && int(c.size)+size <= limit &&
		len(b.chunks) > 0 && b.chunks[len(b.chunks)-1] == c && b.size == c.place.Off+c.place.Room()
}

// unchanged reports whether neither a truncation nor an erasure has touched the records, and no reader has got a copy of them.
func (o *sharedChunk) unchanged() bool {
	if o.c.direct.run != nil {
		return o.c.mem == nil && o.c.size == o.c.place.Stored
	}
	return len(o.c.mem) == int(o.c.place.Stored) && &o.c.mem[0] == &o.c.direct.buf[format.ChunkHead]
}

// beginShared adds an empty shared chunk to a block.
func (dw *directWriter) beginShared(b *block) {
	dw.endShared()
	d := dw.begin(b)
	dw.directMemory(d, dw.before(d), int(format.Place{Stored: uint32(dw.stream.options.ChunkBytes)}.Room()))
	// Any sum marks the place as taken, so that no job writes the chunk.
	c := &chunk{start: b.end, place: format.Place{Off: d.off, Sum: 1}}
	b.chunks = append(b.chunks, c)
	dw.track(b, c, d)
	dw.shared.b = b
	dw.shared.c = c
}

// endShared completes the open shared chunk, if there is one.
func (dw *directWriter) endShared() {
	o := &dw.shared
	if o.c == nil {
		return
	}
	c := o.c
	d := o.c.direct
	p := &o.c.place
	buf := d.buf[:p.Room()]
	if d.run != nil {
		d.run.used -= len(d.buf) - len(buf) // the open chunk is the last one of its run
	} else if len(buf) < len(d.buf)/2 && o.unchanged() { // the cache counts only the records
		buf = bytes.Clone(buf)
		c.mem = buf[format.ChunkHead:][:c.size:c.size]
	}
	d.buf = buf
	clear(buf[format.ChunkHead+p.Stored:])
	*p = dw.complete(d, o.b, c.start, p.Stored, xxhash.Sum64(buf[format.ChunkHead:][:p.Stored]))
	for _, r := range o.references {
		end := len(r) - format.RecordSum
		little.PutUint32(r[16:], p.Stored)
		little.PutUint64(r[24:], p.Sum)
		little.PutUint64(r[end:], xxhash.Sum64(r[:end])^dw.stream.identity)
	}
	clear(o.references)
	*o = sharedChunk{references: o.references[:0], spare: o.spare}
}

// continued returns the last chunk of b if it has this place and ends at the offset within, or nil.
func (b *block) continued(p format.Place, within uint32) *chunk {
	if n := len(b.chunks); n > 0 && b.chunks[n-1].place == p && b.chunks[n-1].size == within {
		return b.chunks[n-1]
	}
	return nil
}
