package directory

import (
	"sync/atomic"

	"peregrine/internal/base/backpressure"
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
	s.consumers.change(func(all map[string]*Consumer) { all[c.Name] = c })
}

// RemoveConsumer undoes AddConsumer.
func (s *Stream) RemoveConsumer(name string) {
	s.consumers.change(func(all map[string]*Consumer) { delete(all, name) })
}

// CountConsumers returns the number of consumers that clients can see.
func (s *Stream) CountConsumers() (n int) {
	s.consumers.read(func(all map[string]*Consumer) {
		for _, c := range all {
			if !c.Hidden {
				n++
			}
		}
	})
	return n
}
