package loop

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"time"
	"unsafe"

	"peregrine/internal/base/memory"
)

// Kept input is what a connection has read and cannot handle yet: the beginning of a small frame, of a TLS record or of a handshake,
// or the rest of a read before a pause. It has no reservation, because most connections have none. It counts towards the common limit
// of the queues. If it takes an eighth of a hard limit, shed closes senders that have stopped or keep more than one read,
// and others only as a last resort.

// ErrNoMemory is the reason for closing a connection whose input does not fit into the memory budget.
var ErrNoMemory = errors.New("the server has no memory for its input (see docs/operations.md#memory-is-full)")

const (
	// handshakeBytes is about the memory of a running handshake, with its stack.
	handshakeBytes = 20 << 10
	keptPatience   = inboundPatience * time.Second
)

// countInput counts the input that TLS and frames keep, under a hard limit.
func (s *secure) countInput() {
	if s.c.socket == nil || s.c.fd < 0 {
		return
	}
	kept := cap(s.wire.left)
	switch {
	case s.hs != nil && s.hs.started:
		kept = handshakeBytes + 3*s.hs.fed
	case s.hs != nil:
		kept = s.hs.fed
	case s.open && s.conn != nil && recordBuffer != 0:
		kept += (*bytes.Buffer)(unsafe.Add(unsafe.Pointer(s.conn), recordBuffer)).Cap()
	}
	if s.frames != nil {
		kept += s.frames.Kept()
	}
	s.c.loop.chunks.held += int64(kept - s.kept)
	s.kept = kept
}

// addInput adds the kept input of a client.
func (q *queues) addInput(c *Conn, now int64) {
	kept := 0
	if c.partial != nil {
		kept = min(cap(c.partial.buf), max(len(c.partial.buf), chunkMax)) // the size class of a large chunk is not the sender's doing
	}
	if c.tls != nil {
		kept += c.tls.kept
	}
	if kept > 0 && c.loop.group.inbound.budgeted(c) {
		idle := time.Duration(now - c.heardAt)
		if c.pauses != 0 || c.aside || (idle >= keptPatience && socketInput(c.fd) > 0) {
			idle = 0 // the server is the one that waits
		}
		q.inputs = append(q.inputs, queueSize{c, c.payer(), int64(kept), idle})
		q.inputBytes += int64(kept)
	}
}

// senders returns the connections to close for their kept input.
func (q *queues) senders(b *memory.Budget) []queueSize {
	if !b.Pool(memory.Connections).Enforced() || q.inputBytes < b.Heap()/8 {
		return nil
	}
	own := ofLargestAccount(q.inputs)
	if !b.Overdrawn() {
		own = slices.DeleteFunc(own, func(s queueSize) bool { return s.idle < keptPatience && s.bytes <= readBufferSize+fillMin })
	}
	slices.SortFunc(own, func(a, b queueSize) int { return cmp.Compare(b.bytes, a.bytes) })
	return own[:(len(own)+7)/8]
}
