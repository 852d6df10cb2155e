package directory

import (
	"sync"
	"sync/atomic"

	"peregrine/jetstream/api"
)

// Stream is the handle of a stream. Its exported fields are immutable.
type Stream struct {
	Account *Account
	Name    string
	// Host is the stream's *host.Stream, which takes its work. See host.Of.
	Host any

	config atomic.Pointer[api.StreamConfig]

	mu        sync.RWMutex // guards consumers
	consumers map[string]*Consumer
}

// Consumer is the handle of a consumer. Its exported fields are immutable, except for Remote.
type Consumer struct {
	Name   string
	Hidden bool // the consumer serves a mirror or source, so clients do not see it
	Acks   bool // clients can acknowledge deliveries
	// Remote is set once a delivery may have gone to another server. Any goroutine may set it.
	Remote atomic.Bool
	// State is the *leader.Consumer. Only the shard of the stream may use it.
	State any
}

// Config returns the stream's configuration, which is immutable.
func (s *Stream) Config() *api.StreamConfig { return s.config.Load() }

// SetConfig replaces the stream's configuration.
func (s *Stream) SetConfig(cfg *api.StreamConfig) { s.config.Store(cfg) }

// Consumer returns a consumer, or nil.
func (s *Stream) Consumer(name []byte) *Consumer {
	s.mu.RLock()
	c := s.consumers[string(name)]
	s.mu.RUnlock()
	return c
}

// AddConsumer makes a consumer visible to loops.
func (s *Stream) AddConsumer(c *Consumer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.consumers == nil {
		s.consumers = map[string]*Consumer{}
	}
	s.consumers[c.Name] = c
}

// RemoveConsumer undoes AddConsumer.
func (s *Stream) RemoveConsumer(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.consumers, name)
}

// CountConsumers returns the number of consumers that clients can see.
func (s *Stream) CountConsumers() (n int) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, c := range s.consumers {
		if !c.Hidden {
			n++
		}
	}
	return n
}
