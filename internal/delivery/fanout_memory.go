package delivery

import (
	"bytes"

	"peregrine/loop"
)

// A publisher can be paused only between two deliveries. So under a hard memory limit, one delivery must not copy much for each receiver.

// runLimit returns how many bytes may be delivered to r at once.
func (d *Dispatcher) runLimit(r *Receivers) int {
	if len(r.Plain) < wideMin || !d.hub.memory.Hard() {
		return runMax
	}
	return int(min(d.hub.memory.Free()/int64(8*len(d.hub.dispatchers)*len(r.Plain)), runMax))
}

// partsAreFull reports whether a further message must not wait for a delivery in parts. Those that wait have no memory yet.
func (d *Dispatcher) partsAreFull(r *Receivers) bool {
	return d.hub.memory.Hard() && len(d.parts.queue)*runMax > 4*d.runLimit(r)
}

// shareBody returns a copy of body that is valid until the next call. Consecutive calls of a turn with equal bytes share it.
func (d *Dispatcher) shareBody(body []byte) *loop.Shared {
	switch {
	case d.body == nil:
		d.Loop.AfterFlush(func() {
			d.body.Release()
			d.body = nil
		})
	case bytes.Equal(d.body.Bytes(), body):
		return d.body
	default:
		d.body.Release()
	}
	d.body = loop.NewShared(len(body))
	copy(d.body.Bytes(), body)
	return d.body
}
