package store

import "peregrine/internal/vfs"

const (
	// pickGap is the distance up to which two records are read together. Copying the bytes
	// between them costs less than another system call.
	pickGap = 8 << 10
	// pickBytes bounds one read of several records.
	pickBytes = 256 << 10
)

// A Picker reads cold messages without reading ahead. It reads through the page cache, so
// many readers of the same messages share the kernel's memory. Of a stream that is neither
// compressed nor encrypted, it reads only the wanted records, and checks their own sums.
// Otherwise, and if a sum is wrong, it reads whole chunks.
//
// One goroutine uses a Picker at a time, for any streams. The zero value is ready.
type Picker struct {
	chunks Reader

	name string      // of file
	file blockReader // nil: none is open
	buf  []byte      // a part of file
	off  int64       // where buf begins in file
}

// Load reads the message of views[0] into m. The other views are those that the caller
// loads next; Load may read them too. The content of m is borrowed until the next call.
// The caller must call Done after the last message. Errors: those of Reader.Load.
func (p *Picker) Load(views []View, m *Message) error {
	v := &views[0]
	if v.Separate() && recordOf(p.record(views), m, v.bind) == nil && m.Seq == v.seq {
		return nil
	}
	p.chunks.single = true
	return p.chunks.Load(v, m)
}

// Done closes the file, and drops the memory of unusually large messages.
func (p *Picker) Done() {
	p.close()
	if cap(p.buf) > pickBytes {
		p.buf = nil
	}
	r := &p.chunks
	simulated := r.block != nil && r.block.files.Foreground // a pool must not decide whether a chunk is read again
	if simulated || (r.piece != nil && max(len(r.piece.buf), cap(r.plain)) > pickBytes) {
		p.chunks = Reader{}
	}
}

// close closes the file. It is only for reading, so errors do not matter.
func (p *Picker) close() {
	if p.file != nil {
		p.file.Close()
	}
	p.file = nil
	p.name = ""
	p.buf = p.buf[:0]
}

// record returns the bytes at the place of the first view's record, or nil.
func (p *Picker) record(views []View) []byte {
	b := views[0].cold
	if p.name != b.name {
		p.close()
		f, err := b.source.open(b.key, 0)
		if err != nil {
			return nil // the reading of the chunk reports the error
		}
		p.file = f
		p.name = b.name
	}
	from, to := views[0].inFile()
	if from < p.off || to > p.off+int64(len(p.buf)) {
		p.read(from, reach(views))
	}
	if to > p.off+int64(len(p.buf)) {
		return nil
	}
	return p.buf[from-p.off : to-p.off : to-p.off]
}

// read fills buf with a range of the file, as far as that can be read.
func (p *Picker) read(from, to int64) {
	size := int(to - from)
	if cap(p.buf) < size {
		p.buf = vfs.DirtyBuffer(max(size, min(2*cap(p.buf), pickBytes)))
	}
	n, _ := p.file.ReadAt(p.buf[:size], from)
	p.buf = p.buf[:n]
	p.off = from
}

// reach returns the end of the records that are read together with the first one.
func reach(views []View) int64 {
	b := views[0].cold
	begin, end := views[0].inFile()
	for i := 1; i < len(views); i++ {
		v := &views[i]
		if v.cold != b && (v.cold == nil || v.cold.name != b.name) {
			break
		}
		from, to := v.inFile()
		if from < end || from-end > pickGap || to-begin > pickBytes {
			break
		}
		end = to
	}
	return end
}

// inFile returns the range of a cold record in its file, if its chunk is in the clear.
func (v *View) inFile() (from, to int64) {
	at := v.cold.places[v.chunk].off + chunkHead
	return at + int64(v.from), at + int64(v.to)
}

// Separate reports whether a message is on disk, and a Picker reads it without the rest of
// its chunk.
func (v *View) Separate() bool {
	b := v.cold
	return b != nil && !b.files.Compress && len(b.files.Keys) == 0 && v.to <= b.places[v.chunk].stored
}

// Moved reports whether the message of v is in another place than the earlier view old tells.
func (v *View) Moved(old *View) bool {
	return old.cold != nil && (v.cold == nil || v.cold.name != old.cold.name)
}

// Run returns how many bytes a Reader would read in order for the views. It returns 0 if the
// views skip so many chunks that reading ahead would not help.
func Run(views []View) int {
	size := 0
	steps := 0
	jumps := 0
	var last *View
	for i := range views {
		v := &views[i]
		switch {
		case v.cold == nil:
			continue
		case last == nil || (last.chunk == v.chunk && last.cold.name == v.cold.name):
		case last.cold.follow(last.chunk).is(v.cold, v.chunk):
			steps += int(v.cold.places[v.chunk].stored)
		default:
			jumps += readBytes / 2
		}
		size += v.Size()
		last = v
	}
	if size = max(size, steps); jumps > size && jumps > readBytes/2 {
		return 0
	}
	return size
}
