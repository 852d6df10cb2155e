package delivery

import (
	"math"
	"slices"

	"peregrine/codec"
	"peregrine/internal/base/backpressure"
	"peregrine/internal/base/tracking"
	"peregrine/loop"
)

// Batch contains messages that the server, or a stream, publishes together on one
// loop. It owns its memory. The zero value is an empty Batch. One goroutine fills the
// batch and passes it to Dispatcher.Deliver; after the call of done, it may use the
// batch again.
//
// The loop may serve clients between the parts of a large batch.
type Batch struct {
	items  []batchItem
	chunks []*loop.Shared // contain the messages
	room   []byte         // free part of the last chunk, for small messages
	first  []byte         // takes the place of the first chunk; Reset keeps it
	last   int            // size of the last chunk for small messages; 0: there is none
	later  []later        // messages that the loop adds when it reaches their position

	next, nextLater int // how many elements of items and of later the loop has delivered
}

// later stands for messages that the loop adds.
type later struct {
	at   int // they come before items[at]
	cost int // in small messages
	fill func(*Batch)
}

// Outgoing is a message to add to a Batch. All of it is borrowed.
type Outgoing struct {
	Account *Account
	To      *Subscription // the only receiver; nil: all subscriptions that match
	Subject []byte        // subject that is matched with subscriptions; the caller guarantees that it is valid
	As      []byte        // subject that receivers see; nil: Subject
	Reply   []byte        // nil if there is none
	Header  []byte        // whole header block, nil if there is none
	Payload []byte        // without the header
	// Asks is set if the message may become a request to JetStream of another account. Answers of the server and
	// messages of consumers may not, because clients choose their subjects.
	Asks bool
	// Retried is set if the server sends the message again after a refusal. A receiver that overflows may then refuse it.
	Retried bool
	// Paced is set if the publisher waits while Backlogged is true. A Tracker implies it.
	Paced bool
	// Sender waits if a receiver of the message is full. It may be nil.
	Sender *backpressure.Sender
	// Tracker, if set, learns whether a subscription has taken the message. The loop discards the messages of a failed tracker.
	Tracker *tracking.Tracker
}

// batchItem is one message. Its bytes are both subjects and then what codec.Frame
// calls the tail, "[reply] [header size] <size>\r\n<header><payload>\r\n".
type batchItem struct {
	acc     *Account
	to      *Subscription
	sender  *backpressure.Sender
	tracker *tracking.Tracker
	shared  *loop.Shared // contains bytes if the message is large, otherwise nil
	bytes   []byte
	sizes   int32 // offset of the sizes
	data    int32 // offset of header and payload
	header  int32 // length of the header
	// These are lengths, in this order from the start of the bytes.
	subject, as, reply int32
	asks, reached      bool
	retried, paced     bool
}

// The memory for small messages grows in steps, up to batchChunk at once. While a disk is slow, thousands of batches wait
// with one acknowledgement each, and the limits of JetStream count only the messages.
const batchFirst, batchChunkLeast, batchChunk = 512, 4 << 10, 64 << 10

// grow makes room for a small message.
func (b *Batch) grow(need int) {
	if b.last == 0 && need <= batchFirst {
		if b.first == nil {
			b.first = make([]byte, batchFirst)
		}
		b.room = b.first
		b.last = batchFirst
		return
	}
	b.last = min(max(4*b.last, batchChunkLeast), batchChunk)
	chunk := loop.NewShared(max(b.last, need))
	b.chunks = append(b.chunks, chunk)
	b.room = chunk.Bytes()
}

// Add copies a message into the batch.
func (b *Batch) Add(m *Outgoing) {
	size := len(m.Header) + len(m.Payload)
	need := len(m.Subject) + len(m.As) + len(m.Reply) + size + headExtra
	var large *loop.Shared
	room := b.room
	switch {
	case size > copyMax-headExtra:
		// The message gets its own memory, because receivers may refer to it
		// for a long time and would keep other messages in memory too.
		large = loop.NewShared(need)
		b.chunks = append(b.chunks, large)
		room = large.Bytes()
	case len(room) < need:
		b.grow(need)
		room = b.room
	}
	at := append(append(append(room[:0], m.Subject...), m.As...), m.Reply...)
	if len(m.Reply) > 0 {
		at = append(at, ' ')
	}
	b.items = append(b.items, batchItem{})
	item := &b.items[len(b.items)-1] // filled in place: copying a struct that was just written stalls the CPU
	item.acc = m.Account
	item.to = m.To
	item.shared = large
	item.asks = m.Asks
	item.retried = m.Retried
	item.tracker = m.Tracker
	item.paced = m.Paced || m.Tracker != nil
	item.sizes, item.header = int32(len(at)), int32(len(m.Header))
	item.sender = m.Sender
	item.subject = int32(len(m.Subject))
	item.as = int32(len(m.As))
	item.reply = int32(len(m.Reply))
	if len(m.Header) > 0 {
		at = append(codec.AppendUint(at, uint64(len(m.Header))), ' ')
	}
	at = append(codec.AppendUint(at, uint64(size)), crlf...)
	item.data = int32(len(at))
	at = append(append(append(at, m.Header...), m.Payload...), crlf...)
	item.bytes = at
	if large == nil {
		b.room = b.room[len(at):]
	}
}

// AddLater makes the loop call fill, and deliver the added messages at this position in the batch. cost is their number, or
// more if they are large. Len and Reached do not count them. fill may only call Add.
func (b *Batch) AddLater(cost int, fill func(*Batch)) {
	b.later = append(b.later, later{len(b.items), cost, fill})
}

// Len returns the number of messages.
func (b *Batch) Len() int { return len(b.items) }

// Reached reports whether any subscription took message i. The result is valid after
// the batch has been delivered.
func (b *Batch) Reached(i int) bool { return b.items[i].reached }

// Reset empties the batch for the next messages.
func (b *Batch) Reset() {
	b.free()
	clear(b.items)
	b.items = b.items[:0]
}

// free releases the memory of the messages.
func (b *Batch) free() {
	for i, chunk := range b.chunks {
		chunk.Release()
		b.chunks[i] = nil
	}
	clear(b.later)
	b.chunks = b.chunks[:0]
	b.room = nil
	b.last = 0
	b.later = b.later[:0]
	b.next = 0
	b.nextLater = 0
}

// Deliver publishes the messages of b on the loop of d, in order, and after earlier
// batches that the same goroutine passed to d. Any goroutine may call it; it never
// waits.
//
// If done is not nil, it runs on the loop when all messages are queued for their
// receivers. The caller may then use b again. done must neither wait nor publish. If
// the loop has stopped, Deliver returns false, done is not called, and the caller keeps
// b.
func (d *Dispatcher) Deliver(b *Batch, done func()) bool {
	if len(b.items) <= taskItems && len(b.later) == 0 {
		return d.Loop.PostTask(b.lastTask(d, done))
	}
	var posts loop.Posts
	defer posts.Wake()
	return b.Post(&posts, d, done)
}

// Post is Dispatcher.Deliver for a caller with batches for many loops. It leaves the wake-up to posts.
func (b *Batch) Post(posts *loop.Posts, d *Dispatcher, done func()) bool {
	cost := len(b.items)
	for i := range b.later {
		cost += b.later[i].cost
	}
	if cost <= taskItems {
		return posts.Add(d.Loop, b.lastTask(d, done))
	}
	parts := slices.Repeat([]func(){func() { b.deliverNext(d, taskItems) }}, (cost-1)/taskItems)
	return posts.Add(d.Loop, append(parts, b.lastTask(d, done))...)
}

// lastTask returns the task that delivers the rest of b.
func (b *Batch) lastTask(d *Dispatcher, done func()) func() {
	return func() {
		b.deliverNext(d, math.MaxInt)
		b.free()
		if done != nil {
			d.Loop.AfterFlush(done)
		}
	}
}

// deliverNext delivers about n further messages of b.
func (b *Batch) deliverNext(d *Dispatcher, n int) {
	for n > 0 {
		end := len(b.items)
		if b.nextLater < len(b.later) {
			end = b.later[b.nextLater].at
		}
		switch {
		case b.next < end:
			part := b.items[b.next:][:min(end-b.next, n)]
			b.next, n = b.next+len(part), n-len(part)
			d.deliverItems(part)
		case b.nextLater < len(b.later):
			l := &b.later[b.nextLater]
			b.nextLater, n = b.nextLater+1, n-l.cost
			l.fill(&d.filled)
			d.deliverItems(d.filled.items)
			d.filled.Reset()
		default:
			return
		}
	}
}

// taskItems is the number of messages that one task of the loop delivers.
const taskItems = 512

// deliverItems runs as a task, so d.msg and d.scratch are free.
func (d *Dispatcher) deliverItems(items []batchItem) {
	if d.Trace {
		for i := range items {
			f := &d.mapFrame
			items[i].frame(f)
			d.hub.traceOwn("PUB %s %s %d", f.Subject, f.Reply, f.Size)
		}
	}
	for len(items) > 0 {
		n, r := d.same(items)
		d.output = pacedMessage{paced: items[0].paced}
		if items[0].tracker != nil {
			d.deliverTracked(items[:n], r)
		} else if n == 1 || !d.deliverSame(items[:n], r) {
			for i := range items[:n] {
				d.deliverItem(&items[i])
			}
		}
		acc := items[0].acc
		if items = items[n:]; len(items) == 0 || items[0].acc != acc {
			d.flushTally(acc)
		}
	}
	d.msg = Message{}
	d.mapFrame = codec.Frame{}
	d.linkChecks = linkChecks{}
	d.output = pacedMessage{}
}

func (d *Dispatcher) deliverItem(item *batchItem) {
	f := &d.mapFrame
	item.frame(f)
	d.msg = Message{Frame: f, shared: item.shared, as: item.bytes[item.subject:][:item.as], answer: !item.asks}
	if item.as == 0 {
		d.msg.as = nil
	}
	switch {
	case item.to != nil:
		item.reached = d.deliver(&d.msg, item.to)
	case d.hub.returning.Load() > 0 && d.sendBack(item.acc, &d.msg):
		item.reached = true
	default:
		item.reached = d.deliverOwn(item.acc, d.describeOwn(item))
	}
}

// frame sets f to the frame that the parser would return for the message.
func (i *batchItem) frame(f *codec.Frame) {
	replyAt := i.subject + i.as
	*f = codec.Frame{
		Op: codec.OpPub, HeaderLen: -1, Subject: i.bytes[:i.subject], Reply: i.bytes[replyAt:][:i.reply],
		Payload: i.bytes[i.data : len(i.bytes)-len(crlf)], Tail: i.bytes[replyAt:],
	}
	if i.as > 0 {
		f.Tail = nil // it would follow the wrong subject
	}
	f.Size = len(f.Payload)
	f.SizeToken = i.bytes[i.sizes : i.data-int32(len(crlf))]
	if i.header > 0 {
		f.Op = codec.OpHPub
		f.HeaderLen = int(i.header)
		for at, c := range f.SizeToken {
			if c == ' ' {
				f.HdrToken, f.SizeToken = f.SizeToken[:at], f.SizeToken[at+1:]
				break
			}
		}
	}
}
