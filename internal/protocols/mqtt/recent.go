package mqtt

import (
	"bytes"
	"hash/maphash"
	"sync"
	"sync/atomic"

	"peregrine/internal/delivery"
	"peregrine/internal/protocols/mqtt/broker"
	"peregrine/internal/protocols/mqtt/message"
)

// recent keeps the stored value of a topic from following a newer message. While the broker sends stored values, the connection
// notes the topics that it gets live, and the broker leaves those out. The broker itself notes the messages without RETAIN that
// pass its queue.
//
// Each loop writes its output at the end of its turn. So a live message could still overtake a stored value that the runner's loop
// has just queued. Such a message takes a detour through that loop, and so do all messages behind it.
type recent struct {
	active atomic.Bool // subscribing, watching, unflushed or detoured

	mu           sync.Mutex        // guards the rest
	notes, older map[uint64]uint64 // of the messages with RETAIN
	live         broker.LiveTopics // of the others
	unflushed    map[uint64]bool   // the subjects of the stored values that the runner's loop may not have written yet
	subscribing  int32             // SUBSCRIBE packets without an answer
	mark         uint64            // of the next note
	detoured     int32
	watching     bool
}

// notesMax bounds the notes of one generation. A note is needed only until its message is stored and the queue has moved on.
const notesMax = 32 << 10

var noteSeed = maphash.MakeSeed()

func noteKey(filter string, subject []byte) uint64 {
	return maphash.String(noteSeed, filter)*31 + maphash.Bytes(noteSeed, subject)
}

func (r *recent) unlock() {
	due := r.subscribing > 0 || r.watching
	if !due {
		r.live = broker.LiveTopics{}
	}
	r.active.Store(due || r.unflushed != nil || r.detoured > 0)
	r.mu.Unlock()
}

// countSubscribe takes 1 for a SUBSCRIBE, and -1 for its end. By then the broker watches, or has no stored values to send.
func (r *recent) countSubscribe(n int32) {
	r.mu.Lock()
	defer r.unlock()
	r.subscribing += n
}

// follow notes the messages without RETAIN that a filter gets from now on.
func (r *recent) follow(filter string) {
	r.mu.Lock()
	defer r.unlock()
	r.live.Follow(filter)
}

func (r *recent) forget(filter string) {
	r.mu.Lock()
	defer r.unlock()
	r.live.Forget(filter)
}

// note takes a live message for a filter. It reports whether the message has to take the detour; only a direct one can.
// The RETAIN of an imported message belongs to the exporter's account.
func (r *recent) note(filter string, m *delivery.Message, direct bool) (detour bool) {
	subject := m.Subject
	retain := !m.Imported() && message.Retain(m.Header())
	r.mu.Lock()
	defer r.unlock()
	if !retain && (direct || m.Imported()) {
		r.live.Note(filter, subject)
	}
	if retain && r.watching {
		if r.notes == nil || len(r.notes) >= notesMax {
			r.notes, r.older = make(map[uint64]uint64), r.notes
		}
		r.notes[noteKey(filter, subject)] = r.mark + 1
	}
	if detour = direct && (r.detoured > 0 || r.unflushed[maphash.Bytes(noteSeed, subject)]); detour {
		r.detoured++
	}
	return detour
}

func (p *peer) WatchRetained() uint64 {
	r := &p.recent
	r.mu.Lock()
	defer r.unlock()
	r.watching = true
	r.mark++
	return r.mark
}

func (p *peer) Superseded(filter string, subject []byte, mark uint64) bool {
	r := &p.recent
	r.mu.Lock()
	defer r.unlock()
	if r.live.Has(filter, subject) {
		return true
	}
	if len(r.notes) > 0 {
		if key := noteKey(filter, subject); max(r.notes[key], r.older[key]) > mark {
			return true
		}
	}
	if r.unflushed == nil {
		r.unflushed = make(map[uint64]bool)
		p.runner.d.Loop.AfterFlush(func() {
			r.mu.Lock()
			r.unflushed = nil
			r.unlock()
		})
	}
	r.unflushed[maphash.Bytes(noteSeed, subject)] = true
	return false
}

func (p *peer) EndWatch() {
	r := &p.recent
	r.mu.Lock()
	defer r.unlock()
	r.watching = false
	r.notes = nil
	r.older = nil
}

// detour sends a PUBLISH from the runner's loop, behind the earlier output of d's loop. Both parts are borrowed; head is nil
// if the message must not be sent.
func (c *Conn) detour(d *delivery.Dispatcher, from *delivery.Origin, head, payload []byte) bool {
	run := c.runner
	r := &c.recent
	cost := jobCost + len(head) + len(payload)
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
	run.throttle(d, from)
	return true
}
