package leader

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/state/call"
)

// An answer that counts messages as delivered must follow them on the client's connection. Otherwise a client could conclude
// that it has received everything. But deliveries take other loops than answers, and other connections between servers.

// routeWait bounds the wait for the routes, so that a server that hangs does not stop the answers.
const routeWait = 500 * time.Millisecond

// followDeliveries makes the answer to a call wait for the deliveries of some consumers so far.
func (s *Stream) followDeliveries(c *call.Call, consumers ...*Consumer) {
	var loops []int
	for _, consumer := range consumers {
		loops = consumer.rules.AppendTags(loops)
	}
	if len(loops) == 0 || (!c.Relayed() && slices.Equal(loops, []int{c.Loop})) {
		return
	}
	env := s.env
	routes, routed := s.handle.Account.Namespace.(port.RoutedNamespace)
	c.HoldAnswer(func(send func()) {
		afterLoops(env, loops, func() {
			if routed && c.FromPeer {
				afterRoutes(env, routes, send)
			} else {
				send()
			}
		})
	})
}

// afterLoops calls done on any goroutine when some loops have delivered the batches that were sent so far.
func afterLoops(env *port.Env, loops []int, done func()) {
	var left atomic.Int32
	left.Store(int32(len(loops)))
	for _, loop := range loops {
		env.Core.Batch().Send(loop, func() {
			if left.Add(-1) == 0 {
				done()
			}
		})
	}
}

// afterRoutes calls done on any goroutine when the routed servers have handled the messages that were published so far.
func afterRoutes(env *port.Env, routes port.RoutedNamespace, done func()) {
	once := sync.OnceFunc(done)
	stop := env.After(routeWait, once)
	routes.Flush(func() {
		stop()
		once()
	})
}
