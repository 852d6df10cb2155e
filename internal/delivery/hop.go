package delivery

import (
	"peregrine/account"
	"peregrine/codec"
)

// hopsMax bounds the account boundaries that one message may pass in a row. A message
// does not pass the next one.
const hopsMax = 64

// hop is a message on the far side of an account boundary. A Dispatcher has one hop for
// each depth, and reuses its memory.
type hop struct {
	frame   codec.Frame
	msg     Message
	scratch Receivers

	// Memory for the parts of the frame that differ.
	subject, mapped, reply, headers []byte

	export  *account.ServiceExport // the export that the message passed through, nil for a stream import
	into    *Account               // of a request; nil for other messages
	crossed bool                   // a request or an answer, which stream imports do not pass on
	info    requestInfo            // how much the request tells about the client that asks
	head    []byte                 // the header block with info; built when the first receiver needs it
	run     Run                    // a run of messages like msg

	asker *account.Identity // the client that an answer goes to; nil if the message is no answer

	traced    tracedHop // set if the message is traced
	traceDest string    // the trace destination that receivers see; empty: unchanged
}

// enter returns the next hop with a copy of m, or nil if hopsMax is reached. The caller
// changes the copy, delivers h.msg and calls leave.
func (d *Dispatcher) enter(m *Message, export *account.ServiceExport) *hop {
	if d.depth == hopsMax {
		return nil
	}
	if d.depth == len(d.hops) {
		d.hops = append(d.hops, new(hop))
	}
	h := d.hops[d.depth]
	d.depth++
	h.frame = *m.Frame
	h.msg = Message{Frame: &h.frame, as: m.as, From: m.From, shared: m.shared, hop: h, Trace: m.Trace, answer: m.answer}
	h.export, h.crossed, h.info, h.head, h.traceDest, h.asker = export, export != nil, requestInfo{}, nil, "", nil
	return h
}

// roomMax bounds the memory that a hop keeps for a subject or header, in bytes.
const roomMax = 4 << 10

// leave frees h, which must be the hop entered last.
func (d *Dispatcher) leave(h *hop) {
	d.depth--
	if h.msg.skipped {
		d.msg.skipped = true
	}
	h.msg, h.export, h.into, h.head, h.asker = Message{}, nil, nil, nil, nil
	for _, room := range [...]*[]byte{&h.subject, &h.mapped, &h.reply, &h.headers} {
		if cap(*room) > roomMax {
			*room = nil
		}
	}
}

// runOf returns r as a run of h's message. The caller must call end on it before leave.
func (h *hop) runOf(r *Run) *Run {
	n := &h.run
	n.first, n.bytes, n.frames, n.frame, n.fan = h.msg, r.bytes, r.frames, r.frame, 1
	return n
}

// crossed reports whether m is a request or an answer from another account.
func (m *Message) crossed() bool { return m.hop != nil && m.hop.crossed }

// passed reports whether the current message has already passed through export.
func (d *Dispatcher) passed(export *account.ServiceExport) bool {
	for _, h := range d.hops[:d.depth] {
		if h.export == export {
			return true
		}
	}
	return false
}
