package delivery

import (
	"bytes"

	"peregrine/codec"
	"peregrine/loop"
)

// runMax bounds the bytes of a run. A run should stay in the first-level cache while it
// is copied for each receiver.
const runMax = 32 << 10

// pageShare is the largest number of bytes that receivers share in a page of the loop. A
// receiver that is far behind needs one segment for a page, not one for each run.
const pageShare = 16 << 10

// Run is several messages with the same control line that arrived one behind the other.
// Permissions and receivers are those of first, a message with that line; the messages of
// the run only have to be counted and copied. The parts of each frame are where they are
// in first.
type Run struct {
	first  Message
	bytes  []byte // all frames, borrowed
	frames int
	frame  int // length of one frame in bytes
	fan    int // subscriptions that receive the run
	// shared is the encoded run for receivers whose lines begin with head. It is made
	// when the first of several receivers needs it.
	shared *loop.Shared
	out    []byte // in shared
	head   []byte
	// template is the run for other receivers, whose lines have lead before the sid. See template.go.
	template loop.Template
	lead     []byte
	// one is the current frame for receivers that take the messages one by one.
	one codec.Frame
}

// length returns the length of the frame of a message with a Tail.
func (m *Message) length() int { return m.Line + m.Size + len(crlf) }

// repeats returns how many frames behind the first one of in, which is m's, have the
// same control line.
func (d *Dispatcher) repeats(m *Message, r *Receivers, in []byte) int {
	frames := codec.Run(in, m.Frame, m.length(), d.runLimit(r))
	if m.HeaderLen > 0 {
		frames = untraced(m.From.Account, in, m.Frame, m.length(), frames)
	}
	return frames
}

// repeatsOnce reports whether the next frame of in has the control line of m.
func (m *Message) repeatsOnce(in []byte) bool {
	n := m.length()
	return codec.Run(in, m.Frame, n, n) > 0
}

// countRepeats counts frames that were received behind m, with the same control line. It
// returns their length.
func (d *Dispatcher) countRepeats(m *Message, frames int) int {
	d.tally.inMsgs += int64(frames)
	d.tally.inBytes += int64(frames) * int64(m.Size)
	return frames * m.length()
}

// publishRun delivers the first frames of in, which have the control line of m, to r.
func (d *Dispatcher) publishRun(m *Message, r *Receivers, in []byte, frames int) {
	run, n := &d.run, m.length()
	run.first, run.frames, run.frame = *m, frames, n
	run.bytes, run.fan = in[:frames*n], len(r.Plain)
	for i, sub := range r.Plain {
		d.fetch(r.Plain, i)
		d.deliverRun(run, sub)
	}
	run.end()
}

// onlyClients reports whether r has no receivers of other kinds.
func onlyClients(r *Receivers) bool {
	for _, sub := range r.Plain {
		if sub.Client == nil {
			return false
		}
	}
	return true
}

// untraced returns how many of the frames behind the first one come before a frame that
// asks for a trace.
func untraced(acc *Account, b []byte, first *codec.Frame, n, frames int) int {
	for i := range frames {
		if AsksForTrace(acc, b[(i+1)*n+first.Line:][:first.HeaderLen]) {
			return i
		}
	}
	return frames
}

// allRepeat reports whether every receiver in r treats all messages with m's control
// line alike.
func (d *Dispatcher) allRepeat(m *Message, r *Receivers) bool {
	m.among = r
	for _, sub := range r.Plain {
		if sub.Client != nil || (sub.Role != 0 && m.bypasses(sub)) {
			continue
		}
		if via, ok := sub.Via.(RunReceiver); !ok || !via.Repeats(d, m) {
			return false
		}
	}
	return true
}

// end releases the memory that several receivers shared.
func (run *Run) end() {
	if run.shared != nil {
		run.shared.Release()
		run.shared = nil
	}
	run.template.Release()
}

// deliverRun queues a run for one subscription.
func (d *Dispatcher) deliverRun(run *Run, sub *Subscription) {
	m, to := &run.first, sub.Client
	if to == nil {
		if sub.Role == 0 || !m.bypasses(sub) {
			sub.Via.(RunReceiver).ReceiveRun(d, run) // allRepeat has checked the type
		}
		return
	}
	if &to.Origin == m.From && !to.Echo {
		return
	}
	if g := sub.guard.Load(); g != nil && !d.passes(g, m, sub) {
		return
	}
	if m.HeaderLen > 0 && !to.Headers.Load() {
		d.deliverSingly(run, sub)
		return
	}
	skip, size := run.frame-len(m.Tail), m.Size
	if m.asks() {
		skip, size = m.Line, d.askedHead(m, sub)
	} else {
		d.plainHead(m, sub)
	}
	each := len(d.head) + run.frame - skip
	q, ok := d.Loop.QueueRun(to.Conn, run.frames*each)
	if !ok {
		d.deliverSingly(run, sub)
		return
	}
	frames, last := sub.admitRun(int64(run.frames))
	if last {
		d.expire(sub)
	}
	if frames == 0 {
		return
	}
	switch whole := frames == int64(run.frames); {
	case whole && copyOnce(run.fan, run.frames*each, q) && d.shareRun(run, q, d.head, skip):
	case whole && !m.asks() && run.queueTemplate(d.Loop, q, d.head, sub):
	default:
		d.Loop.AppendRun(q, d.head, run.bytes[:int(frames)*run.frame], run.frame, skip)
	}
	q.Msgs += frames
	q.Payload += frames * int64(size)
	d.tally.outMsgs += frames
	d.tally.outBytes += frames * int64(size)
}

// plainHead writes the bytes that precede m's tail in the line for sub to d.head.
func (d *Dispatcher) plainHead(m *Message, sub *Subscription) {
	b := d.head[:0]
	if m.HeaderLen > 0 {
		b = append(b, 'H')
	}
	d.head = sub.appendHead(b, m)
}

// shareRun queues the run by reference and reports whether it could. All receivers need
// the same head: clients number their subscriptions from 1, so the members of a fan-out
// mostly have it.
func (d *Dispatcher) shareRun(run *Run, q *loop.Queue, head []byte, skip int) bool {
	switch {
	case run.shared == nil:
		if n := run.frames * (len(head) + run.frame - skip); n <= pageShare {
			run.shared, run.out = d.Loop.Share(n)
			run.shared.Retain()
		} else {
			run.shared = loop.NewShared(n)
			run.out = run.shared.Bytes()
		}
		run.head = append(run.head[:0], head...)
		loop.FillRun(run.out, head, run.bytes, run.frame, skip)
	case !bytes.Equal(run.head, head):
		return false
	}
	d.Loop.AppendShared(q, run.shared, run.out)
	return true
}

// deliverSingly delivers the messages of a run one by one. The receiver may be near a
// limit, or needs the messages in another form.
func (d *Dispatcher) deliverSingly(run *Run, sub *Subscription) {
	run.Each(d, func(m *Message) { d.deliver(m, sub) })
}

// Each calls take for each message of the run. The message is borrowed.
func (run *Run) Each(d *Dispatcher, take func(m *Message)) {
	first := run.first.Frame
	m := &d.msg
	run.one = *first
	for i := range run.frames {
		b := run.bytes[i*run.frame:][:run.frame]
		if first.Tail != nil {
			run.one.Tail = b[run.frame-len(first.Tail):]
		}
		run.one.Payload = b[first.Line : first.Line+first.Size]
		*m = run.first
		m.Frame = &run.one
		take(m)
	}
}

// admitRun is admit for several deliveries. It returns how many of them are allowed.
func (sub *Subscription) admitRun(frames int64) (admitted int64, last bool) {
	if sub.closed.Load() {
		return 0, false
	}
	n := sub.Delivered.Add(frames)
	if max := sub.Max.Load(); max > 0 && n >= max {
		left := max - (n - frames)
		if left <= 0 {
			return 0, false
		}
		return left, true
	}
	return frames, false
}
