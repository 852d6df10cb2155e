package delivery

import (
	"errors"
	"fmt"
	"hash/maphash"
	"math"

	"peregrine/account"
	"peregrine/codec"
	"peregrine/loop"
	"peregrine/sublist"
)

// The server is a client of its own accounts. It publishes with Hub.Publish and
// subscribes with HandlerQueue.Listen:
//
//	any goroutine ─ Hub.Publish ─▶ loop of the account ─▶ its receivers
//	any loop ─ handler.Receive: copy ─▶ HandlerQueue ─▶ one goroutine ─▶ handle

// OwnedMessage is a message with memory of its own. The server publishes it, or a
// HandlerQueue has received it.
type OwnedMessage struct {
	Subject string
	Reply   string
	Header  []byte // a whole header block, "NATS/1.0" to the empty line; nil: none
	Payload []byte // without the header

	// firstLoop makes the first loop deliver the message instead of that of its account. Such messages
	// keep their order across accounts.
	firstLoop bool

	// These fields are set in received messages.
	Account *Account          // account of the subscription
	From    *Account          // account of the publisher; nil if the server itself published the message
	Who     *account.Identity // the publisher's identity; nil if it did not log in
}

// internalPendingMsgs limits the published messages that have not reached their loop yet.
const internalPendingMsgs = 64 << 10

// internalBytes returns the limit of each queue of the server's own messages. Each one shrinks while the others grow.
func (h *Hub) internalBytes() int64 { return min(max(h.memory.Free()/16, 1<<20), 64<<20) }

// Errors of Publish and PublishAndWait.
var (
	ErrSubject = errors.New("delivery: not a subject to publish to")
	ErrFull    = errors.New("delivery: too many internal messages are waiting")
	ErrStopped = errors.New("delivery: not running")
)

// Publish publishes m in acc. It takes ownership of m and never waits. Messages that
// one goroutine publishes in one account are delivered in order. If done is not nil, it
// runs on a loop after the delivery; reached tells whether the message had a receiver.
// The bytes are already queued then, so a client that is closed later still gets them.
// done must neither wait nor publish.
//
// Errors: ErrSubject, ErrStopped and ErrFull. After an error nothing is published and
// done is not called.
func (h *Hub) Publish(acc *Account, m *OwnedMessage, done func(reached bool)) error {
	if !sublist.IsValidPublishSubject(m.Subject) || m.Reply != "" && !sublist.IsValidPublishSubject(m.Reply) {
		return fmt.Errorf("%w: %q", ErrSubject, m.Subject)
	}
	if !h.running.Load() {
		return ErrStopped
	}
	size := int64(len(m.Subject) + len(m.Reply) + len(m.Header) + len(m.Payload))
	msgs := h.msgs.Add(1)
	bytes := h.bytes.Add(size)
	if msgs > internalPendingMsgs || (bytes > h.internalBytes() && msgs > 1) {
		h.release(size)
		return ErrFull
	}
	err := h.postInto(acc, m, func(reached bool) {
		h.release(size)
		if done != nil {
			done(reached)
		}
	})
	if err != nil {
		h.release(size)
	}
	return err
}

// postInto passes m to the loop of the account. done runs there after the delivery.
func (h *Hub) postInto(acc *Account, m *OwnedMessage, done func(reached bool)) error {
	f, shared := m.frame()
	d := h.Home(acc)
	if m.firstLoop {
		d = h.dispatchers[0]
	}
	posted := d.Loop.Post(func() {
		reached := d.publishInternal(acc, f, shared)
		d.Loop.AfterFlush(func() { done(reached) })
	})
	if !posted {
		if shared != nil {
			shared.Release()
		}
		return ErrStopped
	}
	return nil
}

// PublishAndWait publishes m in acc and returns when m was delivered or the server
// stops. The limits of Publish do not apply to m, because there is at most one such
// message per waiting goroutine. It must not be called on a loop.
func (h *Hub) PublishAndWait(acc *Account, m *OwnedMessage) error {
	if !sublist.IsValidPublishSubject(m.Subject) {
		return fmt.Errorf("%w: %q", ErrSubject, m.Subject)
	}
	if !h.running.Load() {
		return ErrStopped
	}
	delivered := make(chan struct{})
	if err := h.postInto(acc, m, func(bool) { close(delivered) }); err != nil {
		return err
	}
	select {
	case <-delivered:
		return nil
	case <-h.quit:
		return ErrStopped
	}
}

// internalSeed assigns each account to one loop, which keeps the order of its messages.
var internalSeed = maphash.MakeSeed()

func (h *Hub) release(size int64) {
	h.msgs.Add(-1)
	h.bytes.Add(-size)
}

// frame encodes m as a client would and returns the parsed frame. A large message is in
// a buffer that receivers can refer to; the caller releases that buffer.
func (m *OwnedMessage) frame() (*codec.Frame, *loop.Shared) {
	var b []byte
	var shared *loop.Shared
	if len(m.Payload) >= shareMin {
		shared = loop.NewShared(len(m.Subject) + len(m.Reply) + len(m.Header) + len(m.Payload) + headExtra)
		b = shared.Bytes()[:0]
	}
	if m.Header != nil {
		b = codec.AppendHPub(b, []byte(m.Subject), []byte(m.Reply), m.Header, m.Payload)
	} else {
		b = codec.AppendPub(b, []byte(m.Subject), []byte(m.Reply), m.Payload)
	}
	p := codec.Parser{MaxControlLine: math.MaxInt32, MaxPayload: -1, HeadersOK: true, Side: codec.ServerSide}
	f := new(codec.Frame)
	if n, err := p.Next(b, f); err != nil || n != len(b) {
		panic(fmt.Sprintf("delivery: internal message on %q is no frame: %v", m.Subject, err))
	}
	if m.Reply == "" {
		// Without a reply the reference sends two blanks before the size.
		f.Reply, f.Tail = []byte{}, nil
	}
	return f, shared
}

// publishInternal delivers f and releases shared, which holds f or is nil. It is the
// only work of its turn, so d.msg and d.scratch are free.
func (d *Dispatcher) publishInternal(acc *Account, f *codec.Frame, shared *loop.Shared) (reached bool) {
	if d.Trace {
		d.hub.traceOwn("PUB %s %s %d", f.Subject, f.Reply, f.Size)
	}
	d.msg = Message{Frame: f, shared: shared, answer: true}
	reached = d.hub.returning.Load() > 0 && d.sendBack(acc, &d.msg)
	if !reached {
		reached = d.deliverOwn(acc, ownMessage{unpaced: true})
	}
	d.msg = Message{}
	if shared != nil {
		shared.Release()
	}
	d.flushTally(acc)
	return reached
}

// traceOwn logs a protocol line of the server itself, if the options ask for that. Payloads are never logged, because
// events and requests of an auth callout contain JWTs and passwords. Any goroutine.
func (h *Hub) traceOwn(format string, args ...any) {
	if h.tracesOwn() {
		h.log.Tracef("SYSTEM - <<- [%s]", fmt.Sprintf(format, args...))
	}
}

func (h *Hub) tracesOwn() bool {
	o := h.options()
	return o.Trace && o.TraceVerbose
}

// TracesOwn reports whether the log shows the messages that the server publishes in acc. Any goroutine.
func TracesOwn(acc *Account) bool { return ExchangeOf(acc).hub.tracesOwn() }
