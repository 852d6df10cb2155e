package meta

import (
	"strings"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/state/call"
)

// The controller checks new consumers, because the rules count the consumers of the whole account.
// The leader of the stream creates them, and reports every later change.

// CreateConsumer answers CONSUMER.CREATE and CONSUMER.DURABLE.CREATE.
func CreateConsumer(a *Account, r *Request) {
	var request api.CreateConsumerRequest
	if err := r.Decode(&request); err != nil {
		r.Fail(err)
		return
	}
	if call.LevelTooHigh(r.Header) {
		r.Fail(api.ErrRequiredApiLevel.Err())
		return
	}
	_, rest, _ := strings.Cut(r.Subject, "CONSUMER.")
	target, ok := api.ParseConsumerTarget(rest)
	if !ok || a.deferIfChanging(r, target.Stream) {
		return
	}
	s := a.led(target.Stream)
	if s == nil && a.m.node != nil && a.configs.Stream(target.Stream) != nil {
		a.refuseNotLed(r, target.Stream)
		return
	}
	d, err := leader.DecideConsumer(a.rules(), a.m.env.Levels, target, &request, r.Header)
	if err != nil {
		r.Fail(err)
		return
	}
	if s == nil {
		r.Fail(api.ErrStreamNotFound.Err())
		return
	}
	a.changeConsumers(target.Stream).Put(d.Config, "")
	key := consumerKey{s.Handle(), d.Name}
	a.m.queuedPuts[key]++
	s.PutConsumer(r.Call, d, func() {
		a.m.queuedPuts[key]--
		if a.m.queuedPuts[key] == 0 {
			delete(a.m.queuedPuts, key)
		}
	})
}

type consumerKey struct {
	stream *directory.Stream
	name   string
}

// hasQueuedPut reports whether an accepted change of a consumer waits for its stream. Reports about
// the consumer are older than that change, so the rules must ignore them.
func (m *Controller) hasQueuedPut(s *directory.Stream, name string) bool {
	return m.queuedPuts[consumerKey{s, name}] > 0
}

// led returns a stream that this server leads, or nil.
func (a *Account) led(name string) *host.Stream {
	if node := a.m.node; node != nil {
		assigned := node.View().Stream(a.shared.Name, []byte(name))
		handle := a.shared.Stream([]byte(name))
		if assigned != nil && !assigned.Restoring && handle != nil && node.Leads(assigned.ID) {
			return host.Of(handle)
		}
	} else if s := a.streams[name]; s != nil {
		return s.host
	}
	return nil
}

// changeConsumers returns the consumers of an existing stream, for a change.
func (a *Account) changeConsumers(stream string) *api.ConsumerSet {
	if a.m.node != nil {
		a.consumers.change(stream)
	}
	return a.configs.ConsumerSet(stream)
}

// ConsumerChanged implements leader.Meta.
func (m *Controller) ConsumerChanged(s *directory.Stream, name string, cfg *api.ConsumerConfig) {
	m.Do(func() {
		a := m.serving(s)
		switch {
		case a == nil || m.hasQueuedPut(s, name):
			return
		case cfg == nil:
			a.changeConsumers(s.Name).Remove(name)
		default:
			a.changeConsumers(s.Name).Put(cfg, "")
		}
		a.shareConsumers()
	})
}

// ConsumerDeleted implements leader.Meta. A new consumer may have the same name already.
func (m *Controller) ConsumerDeleted(s *directory.Stream, cfg *api.ConsumerConfig) {
	m.Do(func() {
		if a := m.serving(s); a != nil && !m.hasQueuedPut(s, cfg.Name) {
			consumers := a.changeConsumers(s.Name)
			if have := consumers.Consumer(cfg.Name); have != nil && have.Equal(cfg) {
				consumers.Remove(cfg.Name)
			}
			a.shareConsumers()
		}
	})
}

// serving returns the account of a stream, or nil if the stream is no longer served.
func (m *Controller) serving(s *directory.Stream) *Account {
	a := m.accounts[s.Account.Name]
	if s.Account.Stream([]byte(s.Name)) != s || a.configs.Stream(s.Name) == nil {
		return nil
	}
	return a
}
