package mqtt

import (
	"bytes"
	"hash/maphash"
	"sync"
	"sync/atomic"

	"peregrine/delivery"
	"peregrine/internal/protocols/mqtt/broker"
)

// recent keeps the stored value of a topic from following a newer one. While the broker sends stored values, the connection
// notes the topics that it gets live with RETAIN, and the broker leaves those out.
//
// Each loop writes its output at the end of its turn. So a live message could still overtake a stored value that the runner's loop
// has just queued. Such a message takes a detour through that loop, and so do all messages behind it.
type recent struct {
	active atomic.Bool // watching, unflushed or detoured

	mu           sync.Mutex // guards the rest
	notes, older map[uint64]uint64
	mark         uint64 // of the next note
	detoured     int32
	watching     bool
	unflushed    bool
}

// notesMax bounds the notes of one generation. A note is needed only until its message is stored and the queue has moved on.
const notesMax = 32 << 10

var noteSeed = maphash.MakeSeed()

func noteKey(filter string, subject []byte) uint64 {
	return maphash.String(noteSeed, filter)*31 + maphash.Bytes(noteSeed, subject)
}

func (r *recent) unlock() {
	r.active.Store(r.watching || r.unflushed || r.detoured > 0)
	r.mu.Unlock()
}

// note takes a live message for a filter. It reports whether the message has to take the detour; only a direct one can.
func (r *recent) note(filter string, subject []byte, retain, direct bool) (detour bool) {
	r.mu.Lock()
	defer r.unlock()
	if retain && r.watching {
		if r.notes == nil || len(r.notes) >= notesMax {
			r.notes, r.older = make(map[uint64]uint64), r.notes
		}
		r.notes[noteKey(filter, subject)] = r.mark + 1
	}
	if detour = direct && (r.detoured > 0 || retain && r.unflushed); detour {
		r.detoured++
	}
	return detour
}

func (p *peer) WatchRetained() uint64 {
	r := &p.recent
	r.mu.Lock()
	defer r.unlock()
	r.watching, r.mark = true, r.mark+1
	return r.mark
}

func (p *peer) Superseded(filter string, subject []byte, mark uint64) bool {
	r := &p.recent
	r.mu.Lock()
	defer r.unlock()
	if len(r.notes) > 0 {
		if key := noteKey(filter, subject); max(r.notes[key], r.older[key]) > mark {
			return true
		}
	}
	if !r.unflushed {
		r.unflushed = true
		p.runner.d.Loop.AfterFlush(func() {
			r.mu.Lock()
			r.unflushed = false
			r.unlock()
		})
	}
	return false
}

func (p *peer) EndWatch() {
	r := &p.recent
	r.mu.Lock()
	defer r.unlock()
	r.watching, r.notes, r.older = false, nil, nil
}

// detour sends a PUBLISH from the runner's loop, behind the earlier output of d's loop. Both parts are borrowed; head is nil
// if the message must not be sent.
func (c *Conn) detour(d *delivery.Dispatcher, from *delivery.Origin, head, payload []byte) bool {
	run, r, cost := c.runner, &c.recent, jobCost+len(head)+len(payload)
	ended := func() {
		r.mu.Lock()
		r.detoured--
		r.unlock()
	}
	if head == nil || !run.admits(from) {
		ended()
		return false
	}
	head, payload = bytes.Clone(head), bytes.Clone(payload)
	run.cost.Add(int64(cost))
	d.Loop.AfterFlush(func() {
		run.run(func(*broker.Broker) {
			(*peer)(c).SendMessage(head, payload)
			run.finished(nil, cost)
			run.d.Loop.AfterFlush(ended)
		})
	})
	if isClient(from) {
		run.throttle(from)
	}
	return true
}
