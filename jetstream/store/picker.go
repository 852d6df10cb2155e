package store

import (
	"errors"
	"fmt"
	"io"
	"io/fs"

	"peregrine/internal/vfs"
	"peregrine/jetstream/store/internal/format"
)

const (
	// pickGap is the distance up to which two records are read together. Copying the bytes
	// between them costs less than another system call.
	pickGap = 8 << 10
	// deviceGap is that distance for records that are not in the page cache. The bytes between them cost less than another request
	// to the device, and readers of other subjects then find them in the page cache.
	deviceGap = 128 << 10
	// pickBytes bounds a read into the Picker's own memory.
	pickBytes = 256 << 10
)

// A Picker reads cold messages for clients. It reads through the page cache, so all readers share the kernel's memory and its
// read-ahead. Of a stream that is neither compressed nor encrypted, it reads only the wanted records, and checks their own sums.
// Otherwise, and if a sum is wrong, it reads whole chunks.
//
// One goroutine uses a Picker at a time, for any streams. Between two calls it keeps only buffers. The zero value is ready.
type Picker struct {
	// Of the present call of Read.
	out   []byte // the memory of the results
	spare int    // its bytes that the remaining messages do not need
	keep  *Chunks

	name     string       // of file
	file     blockReader  // nil: none is open
	window   []byte       // a part of file, in scratch or in out
	off      int64        // where window begins in file
	inPlace  bool         // window is in out
	records  []byte       // of the last whole chunk; nil: none
	position format.Place // of that chunk

	scratch []byte
	decoded []byte // memory for records
	codec   *format.Codec
	codecID codecID
}

// Read reads the messages of views into msgs. Their content goes to buf, or to new memory if buf is too small. A little more room than
// they need saves a copy. Read also fills keep, which may be nil. A message that cannot be read has no sequence, and failed receives
// the reason: one of the errors of Reader.Load.
func (p *Picker) Read(views []View, msgs []Message, buf []byte, keep *Chunks, failed func(error)) {
	size := Size(views)
	if cap(buf) < size {
		buf = vfs.DirtyBuffer(size + len(views)*format.RecordMin)
	}
	p.out, p.spare, p.keep = buf[:0], cap(buf)-size, keep
	for i := range views {
		if err := p.load(views[i:], &msgs[i]); err != nil {
			msgs[i] = Message{}
			failed(err)
		}
	}
	p.close()
	p.out, p.keep = nil, nil
	if max(cap(p.scratch), cap(p.decoded)) > 2*pickBytes { // after unusually large messages
		*p = Picker{}
	}
	if n := len(views); n > 1 {
		views[n-1].warmNextBlock()
	}
}

// load reads the message of views[0]. The other views come next.
func (p *Picker) load(views []View, m *Message) error {
	v := &views[0]
	switch {
	case v.cold == nil:
		if format.RecordOf(v.record, m, v.bind) != nil || m.Seq != v.seq {
			return fmt.Errorf("store: load %d: %w", v.seq, ErrCorrupt)
		}
	case v.Separate() && p.keep == nil && format.RecordOf(p.record(views), m, v.bind) == nil && m.Seq == v.seq:
		if p.inPlace {
			return nil
		}
	default:
		records, err := p.chunk(v)
		if err = v.loadFrom(records, err, m); err != nil {
			return v.failed(err)
		}
	}
	p.out = m.CopyTo(p.out)
	return nil
}

// open makes the file of a block the open one.
func (p *Picker) open(b *coldBlock) (err error) {
	if p.file == nil || p.name != b.name {
		p.close()
		p.name = b.name
		p.file, err = b.open(0)
	}
	return err
}

// close closes the file. It is only for reading, so errors do not matter.
func (p *Picker) close() {
	if p.file != nil {
		p.file.Close()
	}
	p.file = nil
	p.window = nil
	p.records = nil
}

// record returns the bytes at the place of the first view's record, or nil. The reading of the chunk then reports the error.
func (p *Picker) record(views []View) []byte {
	if p.open(views[0].cold) != nil {
		return nil
	}
	from, to := views[0].inFile()
	if from < p.off || to > p.off+int64(len(p.window)) {
		p.readRun(views)
	}
	if to > p.off+int64(len(p.window)) {
		return nil
	}
	return p.window[from-p.off : to-p.off : to-p.off]
}

// readRun moves the window to the first view's record and those that follow it closely, as far as they can be read.
func (p *Picker) readRun(views []View) {
	p.off, _ = views[0].inFile()
	p.records = nil
	r := runOf(views, pickGap, pickBytes, p.spare)
	span := int(r.end - p.off)
	var window []byte
	if p.inPlace = r.waste(span) <= p.spare && span <= cap(p.out)-len(p.out); p.inPlace {
		window = p.out[len(p.out):][:span]
	} else {
		window = p.memory(span)
	}
	read, missing := false, false
	if file, local := p.file.(localFile); local && r.count < len(views) && span < deviceGap {
		read, missing = vfs.ReadCached(file.File, window, p.off)
	}
	if missing {
		if wide := runOf(views, deviceGap, pickBytes, 0); wide.count > r.count {
			window = p.memory(int(wide.end - p.off))
			p.inPlace = false
		}
	}
	if p.inPlace {
		p.out = p.out[:len(p.out)+span]
		p.spare -= r.waste(span)
	}
	if !read {
		n, _ := p.file.ReadAt(window, p.off)
		window = window[:n]
	}
	p.window = window
}

// memory returns size bytes of scratch.
func (p *Picker) memory(size int) []byte {
	if cap(p.scratch) < size {
		p.scratch = vfs.DirtyBuffer(max(size, min(2*cap(p.scratch), pickBytes)))
	}
	return p.scratch[:size]
}

// recordRun describes records that one system call reads.
type recordRun struct {
	count int
	size  int   // of their messages
	end   int64 // in the file
}

// waste returns the bytes of a read of span bytes that belong to no message.
func (r recordRun) waste(span int) int { return span - r.size }

// runOf returns the first view's record and the later ones that are at most gap apart. A run exceeds limit bytes only while it wastes
// at most spare bytes.
func runOf(views []View, gap int64, limit, spare int) recordRun {
	b := views[0].cold
	begin, end := views[0].inFile()
	r := recordRun{1, views[0].Size(), end}
	for i := 1; i < len(views); i++ {
		v := &views[i]
		if v.cold != b && (v.cold == nil || v.cold.name != b.name) {
			break
		}
		from, to := v.inFile()
		longer := recordRun{r.count + 1, r.size + v.Size(), to}
		if span := int(to - begin); from < r.end || from-r.end > gap || (span > limit && longer.waste(span) > spare) {
			break
		}
		r = longer
	}
	return r
}

// chunk returns the records of a view's chunk. They are borrowed until the next read.
func (p *Picker) chunk(v *View) ([]byte, error) {
	b := v.cold
	at := b.places[v.chunk]
	if err := p.open(b); err != nil {
		return nil, err
	}
	if p.records != nil && p.position == at {
		return p.records, nil
	}
	if id := b.disk.codecID(); p.codec == nil || p.codecID != id {
		codec, err := b.disk.newCodec()
		if err != nil {
			return nil, err
		}
		p.codec, p.codecID = codec, id
	}
	p.window, p.records = nil, nil
	stored := p.memory(format.ChunkHead + int(at.Stored))
	n, err := p.file.ReadAt(stored, at.Off)
	if err != nil && err != io.EOF {
		return nil, fmt.Errorf("store: read %s at %d: %w", b.name, at.Off, err)
	}
	var records []byte
	if kept := p.keep.find(v); kept != nil {
		records, err = openChunk(p.codec, nil, stored[:n], format.KindRecords, b.address(at), at)
		kept.records = records
	} else {
		var inPlace bool
		if records, inPlace, err = openInPlace(p.codec, p.decoded[:0], stored[:n], format.KindRecords, b.address(at), at); !inPlace {
			p.decoded = records
		}
	}
	p.records, p.position = records, at
	return records, err
}

// open opens the block's file. Errors: ErrNotFound, ErrUnavailable.
func (c *coldBlock) open(flag vfs.Flag) (blockReader, error) {
	f, err := c.source.open(c.key, flag)
	if errors.Is(err, fs.ErrNotExist) {
		err = ErrNotFound
	}
	if err != nil {
		return nil, fmt.Errorf("store: read %s: %w", c.name, err)
	}
	return f, nil
}

// warmNextBlock reads the columns of the next block into the page cache when a reader nears the end of its block. The stream's owner
// will need them soon, and should not wait for the disk.
func (v *View) warmNextBlock() {
	const chunksBefore = 16
	if b := v.cold; b != nil && b.next != nil && v.chunk+chunksBefore >= len(b.places) {
		b.next.warm()
	}
}

// inFile returns the range of a cold record in its file, if its chunk is in the clear.
func (v *View) inFile() (from, to int64) {
	at := v.cold.places[v.chunk].Off + format.ChunkHead
	return at + int64(v.from), at + int64(v.to)
}

// Separate reports whether a message is on disk, and a Picker reads it without the rest of
// its chunk.
func (v *View) Separate() bool {
	b := v.cold
	return b != nil && !b.files.Compress && len(b.files.Keys) == 0 && v.to <= b.places[v.chunk].Stored
}

// Moved reports whether the message of v is in another place than the earlier view old tells.
func (v *View) Moved(old *View) bool {
	return old.cold != nil && (v.cold == nil || v.cold.name != old.cold.name)
}

// Size returns the size of the messages of views in bytes.
func Size(views []View) (n int) {
	for i := range views {
		n += views[i].Size()
	}
	return n
}
