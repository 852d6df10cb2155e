package delivery

import (
	"strconv"

	"peregrine/account"
	"peregrine/loop"
)

// Envelope tells how a message is written for another server.
type Envelope struct {
	Msg, HMsg string   // the verb without and with headers, and what precedes the subject: "RMSG ACC "
	Groups    []string // queue groups of which one member there receives the message
	Plain     bool     // the other server does not understand headers
	Sized     bool     // the line has the length of the headers, even if there are none
	Reports   bool     // the other server knows awaitedMark

	// Account and Kind select the counters that count the messages.
	Account *Account
	Kind    account.LinkKind
}

// head appends everything up to and including the space after the subject.
func (e *Envelope) head(b []byte, headers bool, subject []byte) []byte {
	verb := e.Msg
	if headers {
		verb = e.HMsg
	}
	return append(append(append(b, verb...), subject...), ' ')
}

// Forward queues m for a connection to another server, whose loop may be another one. It returns
// false if the connection takes no more output.
func (d *Dispatcher) Forward(to *loop.Conn, m *Message, e *Envelope) bool {
	names := 0
	for _, name := range e.Groups {
		names += len(name) + 1
	}
	if d.output.paced && d.Loop.Pace(to, len(m.Payload)+len(m.Reply)+headExtra) {
		d.output.backlogged = true
	}
	q := d.Loop.Queue(to, len(e.Msg)+len(m.Subject)+len(m.as)+len(m.Reply)+len(m.whole)+len(m.Payload)+names+headExtra)
	if q == nil {
		return false
	}
	n := m.Size
	if m.Tail != nil && len(e.Groups) == 0 && m.as == nil && !m.asks() && (m.HeaderLen <= 0 || !e.Plain) && (m.HeaderLen > 0 || !e.Sized) {
		d.forwardTail(q, m, e)
	} else {
		n = d.forwardWhole(q, m, e, names)
	}
	q.Msgs++
	q.Payload += int64(n)
	d.tally.outMsgs++
	d.tally.outBytes += int64(n)
	d.crossed(e, 1, int64(n))
	return true
}

// forwardTail sends the bytes after the subject as they came in.
func (d *Dispatcher) forwardTail(q *loop.Queue, m *Message, e *Envelope) {
	refer := d.refers(q, m, m.Tail)
	room := len(e.Msg) + len(m.Subject) + headExtra
	if !refer {
		room += len(m.Tail)
	}
	b := e.head(d.Loop.Reserve(q, room), m.HeaderLen > 0, m.Subject)
	if !refer {
		d.Loop.Commit(q, append(b, m.Tail...))
		return
	}
	d.refer(q, m, b, m.Tail)
}

// forwardWhole writes the line from its parts. It returns the size of the message.
func (d *Dispatcher) forwardWhole(q *loop.Queue, m *Message, e *Envelope, names int) int {
	header, body := m.Content()
	if m.stamped {
		header = d.stamps[d.depth]
	}
	if e.Plain {
		header = nil
	}
	refer := d.refers(q, m, body)
	room := len(e.Msg) + len(m.Subject) + len(m.Reply) + len(m.whole) + len(m.as) + len(header) + names + headExtra
	if !refer {
		room += len(body) + len(crlf)
	}
	b := e.head(d.Loop.Reserve(q, room), len(header) > 0, m.Subject)
	if len(e.Groups) > 0 {
		if len(m.Reply) > 0 {
			b = append(b, "+ "...)
		} else {
			b = append(b, "| "...)
		}
	}
	if len(m.Reply) > 0 {
		switch {
		case m.whole != nil:
			b = append(b, m.whole...)
		case m.as != nil: // the other server shows this subject to its clients
			b = append(append(append(b, m.Reply...), '@'), m.as...)
		default:
			b = append(b, m.Reply...)
		}
		if d.output.awaited && e.Reports && m.as != nil {
			b = append(b, awaitedMark)
			d.output.handedOn = true
		}
		b = append(b, ' ')
	}
	for _, name := range e.Groups {
		b = append(append(b, name...), ' ')
	}
	size := len(header) + len(body)
	if len(header) > 0 || e.Sized {
		b = append(strconv.AppendInt(b, int64(len(header)), 10), ' ')
	}
	b = append(strconv.AppendInt(b, int64(size), 10), crlf...)
	b = append(b, header...)
	if refer {
		d.refer(q, m, b, body)
		d.Loop.Append(q, crlf)
	} else {
		d.Loop.Commit(q, append(append(b, body...), crlf...))
	}
	return size
}

// ForwardRun is Forward for a run of messages without queue groups. Forward has sent a message
// with the same control line.
func (d *Dispatcher) ForwardRun(to *loop.Conn, r *Run, e *Envelope) {
	m := &r.first
	d.head = e.head(d.head[:0], m.HeaderLen > 0, m.Subject)
	skip := r.frame - len(m.Tail)
	q, ok := d.Loop.QueueRun(to, r.frames*(len(d.head)+r.frame-skip))
	if !ok {
		return
	}
	d.Loop.AppendRun(q, d.head, r.bytes, r.frame, skip)
	n := int64(r.frames)
	q.Msgs += n
	q.Payload += n * int64(m.Size)
	d.tally.outMsgs += n
	d.tally.outBytes += n * int64(m.Size)
	d.crossed(e, n, n*int64(m.Size))
}

// CanRepeat reports whether ForwardRun may send messages like m.
func (m *Message) CanRepeat(e *Envelope) bool {
	return m.Tail != nil && m.as == nil && !m.asks() && (m.HeaderLen <= 0 || !e.Plain)
}
