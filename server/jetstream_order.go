package server

import (
	"sync"
	"sync/atomic"

	"peregrine/internal/delivery"
)

// streamOrder keeps JetStream's messages behind its subscriptions on links to other servers.
//
// A link hears of a subscription of the server from the home loop of its account, but JetStream
// sends on any loop. Without this order, a request could reach another server before the interest
// in its answer, and the answer to a stream's creation before the interest in its subjects.
type streamOrder struct {
	busy  atomic.Bool // queue is not empty
	mu    sync.Mutex  // guards queue
	queue []*orderStep
}

// orderStep is a subscription that links may not have heard of, or a batch behind one.
type orderStep struct {
	waits bool
	send  func() // nil for a subscription
}

// subscribed holds later batches back until the links of acc have the subscriptions so far. Any
// goroutine may call it.
func (o *streamOrder) subscribed(hub *delivery.Hub, acc *delivery.Account) {
	if hub.Dormant() || !hub.Running() {
		return
	}
	step := &orderStep{waits: true}
	o.mu.Lock()
	o.queue = append(o.queue, step)
	o.busy.Store(true)
	o.mu.Unlock()
	home := hub.Home(acc).Loop
	if !home.Post(func() { home.AfterFlush(func() { o.told(step) }) }) {
		o.told(step)
	}
}

// told sends the batches that have waited for a subscription, in their order.
func (o *streamOrder) told(step *orderStep) {
	o.mu.Lock()
	defer o.mu.Unlock()
	step.waits = false
	for len(o.queue) > 0 && !o.queue[0].waits {
		if send := o.queue[0].send; send != nil {
			send()
		}
		o.queue[0] = nil
		o.queue = o.queue[1:]
	}
	o.busy.Store(len(o.queue) > 0)
}

// holds takes a batch that has to wait, or returns false. The limits on the output of shards
// bound the queue, because a batch counts until a loop has delivered it.
func (o *streamOrder) holds(b *streamBatch, loop int) bool {
	if !o.busy.Load() {
		return false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.queue) == 0 {
		return false
	}
	o.queue = append(o.queue, &orderStep{send: func() { b.post(loop) }})
	return true
}
