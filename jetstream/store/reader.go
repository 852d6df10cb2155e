package store

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"peregrine/internal/vfs"
	"peregrine/jetstream/store/internal/format"
)

// Sizes for reading in order.
const (
	readBytes = 1 << 20 // size of one piece
	readAhead = 2       // number of pieces that are read in advance
)

// A Reader reads a whole stream once, as for a backup. It reads past the page cache, so it displaces nothing that clients need;
// they use a Picker. One goroutine uses it. When messages are read in order, it reads large pieces, and the next ones in advance
// on goroutines that end by themselves. It then uses about 4 MiB.
//
//	chunk ─▶ in the current piece ─▶ in a piece read in advance ─▶ read the chunk alone,
//	         or a whole piece if the chunk follows the last one
type Reader struct {
	// Misses counts the chunks that were read from disk.
	Misses atomic.Uint64

	block *coldBlock    // block of the last chunk
	index int           // index of the last chunk in its block
	chunk []byte        // records of the last chunk, nil if there is none
	codec *format.Codec // codec of the last chunk's stream
	plain []byte        // memory for a chunk that was compressed or encrypted

	piece *piece   // piece with the last chunk
	ahead []*piece // pieces read in advance, in order
	spare [][]byte // unused memory for pieces
}

// piece is a run of adjacent chunks of one block that are read together.
type piece struct {
	block    *coldBlock
	from, to int // chunks [from, to) of the block
	buf      []byte
	n        int // number of bytes that the file had
	err      error
	done     chan struct{} // closed when the piece has been read
}

// Load reads the message of a view into m. The content of m is borrowed until
// the next Load of this Reader. Errors: ErrCorrupt; ErrNotFound if the message
// was removed or its block was compacted in the meantime. In that case, request
// a new View.
func (r *Reader) Load(v *View, m *Message) error {
	err := r.load(v, m)
	if err != nil && v.cold != nil {
		r.piece = nil // the next attempt must read the disk again
		r.chunk = nil
		return v.failed(err)
	}
	return err
}

// failed reports the damage that a read of a cold view has found, and returns the error for the reader. A view can outlive
// its file, which a secure delete overwrites. That is no damage.
func (v *View) failed(err error) error {
	if isDamage(err) && v.cold.source.discarded(v.cold.key) {
		return fmt.Errorf("store: read %s: %w", v.cold.name, ErrNotFound)
	}
	v.cold.files.reportDamage(v.cold.key, v.seq, err)
	return err
}

func (r *Reader) load(v *View, m *Message) error {
	if v.cold == nil {
		if err := format.RecordOf(v.record, m, v.bind); err != nil || m.Seq != v.seq {
			return fmt.Errorf("store: load %d: %w", v.seq, ErrCorrupt)
		}
		return nil
	}
	var err error
	if r.chunk == nil || r.block != v.cold || r.index != v.chunk {
		err = r.read(v.cold, v.chunk)
	}
	return v.loadFrom(r.chunk, err, m)
}

// loadFrom reads the message of a cold view from the records of its chunk. err is the error of reading that chunk: the message's own
// record may be intact then.
func (v *View) loadFrom(records []byte, err error, m *Message) error {
	if err != nil {
		record, err := v.spared(err)
		if format.RecordOf(record, m, v.bind) == nil && m.Seq == v.seq {
			return nil
		}
		return err
	}
	if int(v.to) > len(records) {
		return fmt.Errorf("store: load %d: short chunk: %w", v.seq, ErrCorrupt)
	}
	// The sum of the chunk was already checked, which makes a check of the
	// record's sum unnecessary.
	if err := format.OpenRecord(records[v.from:v.to:v.to], m); err != nil || m.Seq != v.seq {
		return fmt.Errorf("store: load %d: %w", v.seq, ErrCorrupt)
	}
	return nil
}

// spared calls sparedRecords for the view's record.
func (v *View) spared(damage error) ([]byte, error) {
	f, err := v.cold.source.open(v.cold.key, 0)
	if errors.Is(err, ErrUnavailable) {
		return nil, err
	} else if err != nil {
		return nil, damage
	}
	defer f.Close()
	return sparedRecords(damage, f, v.cold.places[v.chunk], v.from, v.to)
}

// read makes a chunk the current one.
func (r *Reader) read(b *coldBlock, index int) error {
	if r.chunk != nil && b.name == r.block.name && b.places[index] == r.block.places[r.index] {
		r.block, r.index = b, index // the same block, as another view describes it
		return nil
	}
	inOrder := r.chunk != nil && r.block.follow(r.index).is(b, index)
	if r.chunk = nil; r.codec == nil || r.block == nil || r.block.disk != b.disk {
		codec, err := b.disk.newCodec()
		if err != nil {
			return err
		}
		r.codec = codec
	}
	p, err := r.pieceWith(b, index, inOrder)
	if err != nil {
		return err
	}
	chunk, err := p.open(r, b, index)
	if err != nil {
		return err
	}
	if inOrder && (index == 0 || r.block.name != b.name) && b.next != nil && b.next.index.Written() {
		b.files.background(b.next.warm)
	}
	r.block, r.index, r.chunk = b, index, chunk
	r.Misses.Add(1)
	if inOrder {
		r.askAhead()
	}
	return nil
}

// warm reads a block's columns into the page cache once, if the stream's owner will have to load them. Errors are ignored here;
// the owner gets them when it reads the columns.
func (c *coldBlock) warm() {
	if c.index.Written() && !c.warmed.Swap(true) {
		readThrough(c.source, c.key, c.index.Off, c.index.Off+c.index.Room())
	}
}

// open checks a chunk of the piece and returns its records.
func (p *piece) open(r *Reader, b *coldBlock, index int) ([]byte, error) {
	place := b.places[index]
	at := place.Off - p.block.places[p.from].Off
	if at+format.ChunkHead+int64(place.Stored) > int64(p.n) {
		return nil, fmt.Errorf("store: read %s at %d: cut short: %w", b.name, place.Off, ErrCorrupt)
	}
	chunk, inPlace, err := openInPlace(r.codec, r.plain[:0], p.buf[at:p.n], format.KindRecords, b.address(place), place)
	if !inPlace {
		r.plain = chunk
	}
	return chunk, err
}

// pieceWith makes the piece with a chunk the current one. It reads the piece if it
// was not read in advance.
func (r *Reader) pieceWith(b *coldBlock, index int, inOrder bool) (*piece, error) {
	if r.piece != nil && r.piece.has(b, index) {
		return r.piece, nil
	}
	for len(r.ahead) > 0 {
		p := r.ahead[0]
		r.ahead = append(r.ahead[:0], r.ahead[1:]...)
		if !p.has(b, index) {
			continue // its memory may still be written to
		}
		if <-p.done; p.err == nil {
			r.turnTo(p)
			return p, nil
		}
		break
	}
	r.ahead = r.ahead[:0]
	p := &piece{block: b, from: index, to: index + 1}
	if inOrder {
		p.to = b.run(index)
	}
	p.buf = r.memory(p.size())
	p.load()
	if p.err != nil && p.to > p.from+1 {
		p.to = p.from + 1 // the damage may be in the chunks after this one
		p.load()
	}
	if p.err != nil {
		return nil, p.err
	}
	r.turnTo(p)
	return p, nil
}

// turnTo makes a piece the current one.
func (r *Reader) turnTo(p *piece) {
	if r.piece != nil && len(r.spare) < readAhead {
		r.spare = append(r.spare, r.piece.buf)
	}
	r.piece = p
}

// memory returns a buffer of size bytes.
func (r *Reader) memory(size int) []byte {
	if n := len(r.spare); n > 0 {
		b := r.spare[n-1]
		if r.spare = r.spare[:n-1]; len(b) >= size {
			return b
		}
	}
	return vfs.Buffer(size)
}

// askAhead starts reading the next pieces.
func (r *Reader) askAhead() {
	for len(r.ahead) < readAhead {
		last := r.piece
		if n := len(r.ahead); n > 0 {
			last = r.ahead[n-1]
		}
		b := last.block
		if b.name == r.block.name {
			b = r.block // r.block is newer and may already know the next block
		}
		next := b.follow(last.to - 1)
		if next.block == nil {
			return
		}
		p := &piece{block: next.block, from: next.index, to: next.block.run(next.index), done: make(chan struct{})}
		p.buf = r.memory(max(p.size(), readBytes))
		r.ahead = append(r.ahead, p)
		b.files.background(func() {
			p.load()
			close(p.done)
		})
	}
}

// has reports whether a chunk is in the piece.
func (p *piece) has(b *coldBlock, index int) bool {
	return index >= p.from && index < p.to && p.block.name == b.name && p.block.places[index] == b.places[index]
}

func (p *piece) size() int {
	first, last := p.block.places[p.from], p.block.places[p.to-1]
	return int(last.Off + last.Room() - first.Off)
}

// load reads the piece. If the file ends earlier, that is not an error here.
func (p *piece) load() {
	b := p.block
	p.n, p.err = 0, nil
	f, err := b.open(vfs.Direct)
	if err != nil {
		p.err = err
		return
	}
	defer f.Close()
	off := b.places[p.from].Off
	if p.n, err = f.ReadAt(p.buf[:p.size()], off); err != nil && err != io.EOF {
		p.err = fmt.Errorf("store: read %s at %d: %w", b.name, off, err)
	}
}

// spot is the place of a chunk on disk. Without a block it means no chunk.
type spot struct {
	block *coldBlock
	index int
}

// follow returns the chunk that comes after another one when reading in order.
func (c *coldBlock) follow(index int) spot {
	if index++; index < len(c.places) {
		if c.places[index].Written() {
			return spot{c, index}
		}
		return spot{}
	}
	if c.next != nil && len(c.next.places) > 0 && c.next.places[0].Written() {
		return spot{c.next, 0}
	}
	return spot{}
}

func (s spot) is(b *coldBlock, index int) bool {
	return s.block != nil && s.index == index && s.block.name == b.name
}

// run returns the end of the chunks from index on that can be read together,
// because they are adjacent in the file except for small gaps.
func (c *coldBlock) run(index int) int {
	first, end := c.places[index], index+1
	for before := first; end < len(c.places); end++ {
		p := c.places[end]
		if !p.Written() || p.Off < before.Off || p.Off+p.Room()-first.Off > readBytes {
			break
		}
		before = p
	}
	return end
}
