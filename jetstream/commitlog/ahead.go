package commitlog

import "peregrine/internal/vfs"

// ahead reads the next piece of a segment while a window's owner checks the current one. The
// piece is behind some free memory, to which the end of the current one can move:
//
//	memory  │ aheadRoom │ piece │
type ahead struct {
	segment *segment // nil: no piece was requested
	off     int64    // of the piece in the segment
	size    int64
	memory  [2][]byte
	next    int // index of the memory for the next piece; the window uses the other one
	err     error
	done    chan struct{} // receives a value when the piece is read
}

// aheadRoom limits the bytes of the current piece that are still needed with the next one:
// those of one record.
const aheadRoom = 64 << 10

// begin requests the piece that begins at off, which must be a multiple of a block.
func (a *ahead) begin(s *segment, off, limit int64) {
	size := min(vfs.AlignUp(limit)-off, windowBytes)
	if a == nil || size <= 0 {
		return
	}
	if a.memory[a.next] == nil {
		a.memory[a.next] = vfs.Buffer(aheadRoom + windowBytes)
	}
	if a.done == nil {
		a.done = make(chan struct{}, 1)
	}
	a.segment = s
	a.off = off
	a.size = size
	piece := a.memory[a.next][aheadRoom : aheadRoom+size]
	background(func() {
		w := window{segment: s}
		a.err = w.read(piece, off)
		a.done <- struct{}{}
	})
}

// wait returns when no read is running, and reports whether there is a piece.
func (a *ahead) wait() bool {
	if a == nil || a.segment == nil {
		return false
	}
	<-a.done
	a.segment = nil
	return a.err == nil
}

// take makes the piece the content of w, together with the end of the current content from start
// on. It returns false if that does not include the bytes up to end, or if there is no piece.
func (a *ahead) take(w *window, start, end int64) bool {
	fits := a != nil && a.segment == w.segment && a.off == w.off+int64(w.length) &&
		start >= w.off && start <= a.off && a.off-start <= aheadRoom && end <= a.off+a.size
	if !a.wait() || !fits {
		return false
	}
	memory := a.memory[a.next]
	a.next = 1 - a.next
	from := aheadRoom - (a.off - start)
	copy(memory[from:aheadRoom], w.memory[start-w.off:w.length])
	w.memory = memory[from : aheadRoom+a.size]
	w.off = start
	w.length = len(w.memory)
	return true
}
