package producer

import (
	"slices"
	"sync"
	"time"

	"peregrine/internal/base/receipt"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/transport/wire"
)

// batch has messages of one loop for one stream.
type batch struct {
	data      wire.Buffer
	loop      int
	messages  int
	publishes int
	awaited   int           // messages with the flag wire.Awaited
	observers []observer    // by message
	clients   []port.Client // the publishers; nil stands for the server

	// The producer sets these.
	serial  uint64 // never decreases along the queue
	barrier uint64 // the batch waits until producer.passed has reached this value
	at      time.Duration
	resent  bool     // it was sent in more than one attempt
	expired *refusal // the reason for wire.Expired; nil: none
}

// observer waits for the result of a message, without a reply subject.
type observer struct {
	index  int
	share  receipt.Share
	traced func(port.Traced)
}

const (
	// A batch is sent before the end of the turn when it reaches one of these sizes, so that the leader works while the loop keeps reading.
	batchMessages, batchBytes = 128, 128 << 10
	// messageCost and batchCost are added to the bytes, for the memory and the work that small messages need.
	messageCost, batchCost = 64, 512
)

var batches = sync.Pool{New: func() any { return new(batch) }}

func newBatch(loop int) *batch {
	b := batches.Get().(*batch)
	b.loop = loop
	return b
}

func (b *batch) free() {
	b.data.Free()
	clear(b.clients)
	*b = batch{clients: b.clients[:0]}
	batches.Put(b)
}

// add copies a message.
func (b *batch) add(m *wire.Message, o observer) {
	b.data.Grow(m.Size())
	b.data.Bytes = m.Append(b.data.Bytes)
	if o.share != nil || o.traced != nil {
		o.index = b.messages
		b.observers = append(b.observers, o)
	}
	b.messages++
	if !m.Is(wire.ForConsumer) {
		b.publishes++
	}
	if m.Is(wire.Awaited) {
		b.awaited++
	}
}

// cursor reads the messages of a batch.
type cursor struct {
	wire.Message
	observer  observer
	rest      wire.Messages
	observers []observer
	index     int
}

func (b *batch) read() cursor { return cursor{rest: b.data.Bytes, observers: b.observers} }

func (c *cursor) next() bool {
	c.observer = observer{}
	if len(c.observers) > 0 && c.observers[0].index == c.index {
		c.observer = c.observers[0]
		c.observers = c.observers[1:]
	}
	c.index++
	return c.rest.Next(&c.Message)
}

// cost returns the batch's share of credit and of the queue limits.
func (b *batch) cost() int64 { return int64(len(b.data.Bytes) + b.messages*messageCost + batchCost) }

// onlyAcks reports whether the batch uses the credit for acknowledgements.
func (b *batch) onlyAcks() bool { return b.publishes == 0 }

func (b *batch) sharesClient(other *batch) bool {
	return slices.ContainsFunc(b.clients, func(c port.Client) bool { return slices.Contains(other.clients, c) })
}

// takeAwaited moves the messages with the flag wire.Awaited to a new batch.
func (b *batch) takeAwaited() *batch {
	all := *b
	*b = batch{loop: all.loop, clients: all.clients, serial: all.serial, barrier: all.barrier, at: all.at}
	taken := newBatch(b.loop)
	for c := all.read(); c.next(); {
		if c.Is(wire.Awaited) {
			taken.add(&c.Message, c.observer)
		} else {
			b.add(&c.Message, c.observer)
		}
	}
	all.data.Free()
	return taken
}
