package directory

import (
	"sync/atomic"

	"peregrine/internal/base/backpressure"
	"peregrine/internal/base/tracking"
	"peregrine/jetstream/api"
)

// Stream is the handle of a stream. Its exported fields are immutable.
type Stream struct {
	Account *Account
	Name    string
	// Host is the stream's *host.Stream, which takes its work. See host.Of.
	Host any

	config    atomic.Pointer[api.StreamConfig]
	consumers names[Consumer]
	visible   atomic.Int32 // number of consumers that are not hidden
	served    bool         // visible counts in Account.consumers; guarded by consumers.mu

	// Republisher is the sender of the republished messages. While it waits, all input of the stream waits.
	Republisher backpressure.Sender
}

// Consumer is the handle of a consumer. Its exported fields are immutable.
type Consumer struct {
	Name   string
	Hidden bool // the consumer serves a mirror or source, so clients do not see it
	Acks   bool // clients can acknowledge deliveries
	// State is the *leader.Consumer. Only the shard of the stream may use it.
	State any
}

// Config returns the stream's configuration, which is immutable.
func (s *Stream) Config() *api.StreamConfig { return s.config.Load() }

// SetConfig replaces the stream's configuration.
func (s *Stream) SetConfig(cfg *api.StreamConfig) { s.config.Store(cfg) }

// Consumer returns a consumer, or nil.
func (s *Stream) Consumer(name []byte) *Consumer { return s.consumers.find(name) }

// AddConsumer makes a consumer visible to loops.
func (s *Stream) AddConsumer(c *Consumer) {
	s.consumers.change(func(all map[string]*Consumer) {
		s.addVisible(c.shown() - all[c.Name].shown())
		all[c.Name] = c
	})
}

// RemoveConsumer undoes AddConsumer.
func (s *Stream) RemoveConsumer(name string) {
	s.consumers.change(func(all map[string]*Consumer) {
		s.addVisible(-all[name].shown())
		delete(all, name)
	})
}

// addVisible changes the number of visible consumers. The caller holds consumers.mu.
func (s *Stream) addVisible(n int32) {
	s.visible.Add(n)
	if s.served {
		s.Account.consumers.Add(n)
	}
}

// setServed adds the consumers to the number of the account, or takes them out. s may be nil.
func (s *Stream) setServed(served bool) {
	if s == nil {
		return
	}
	s.consumers.mu.Lock()
	defer s.consumers.mu.Unlock()
	s.served = served
	if served {
		s.Account.consumers.Add(s.visible.Load())
	} else {
		s.Account.consumers.Add(-s.visible.Load())
	}
}

// CountConsumers returns the number of consumers that clients can see.
func (s *Stream) CountConsumers() int { return int(s.visible.Load()) }

// shown is 1 for a consumer that clients can see, and 0 for a hidden one or nil.
func (c *Consumer) shown() int32 {
	if c == nil || c.Hidden {
		return 0
	}
	return 1
}

// Takes reports whether a message on the consumer's ack subject concerns it. A consumer without acknowledgements takes only reports.
func (c *Consumer) Takes(payload []byte) bool { return c.Acks || tracking.IsReport(payload) }
