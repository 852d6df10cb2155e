package meta

import (
	"strings"

	"peregrine/codec"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/call"
	"peregrine/jetstream/internal/directory"
	"peregrine/jetstream/internal/leader"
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
	d, err := a.rules().CreateConsumer(target, &request, string(codec.HeaderGet(r.Header, leader.IdentityHeader)))
	if err != nil {
		r.Fail(err)
		return
	}
	s := a.streams[target.Stream]
	if s == nil {
		r.Fail(api.ErrStreamNotFound.Err())
		return
	}
	consumers := a.configs.ConsumerSet(s.name)
	old := consumers.Consumer(d.Name)
	consumers.Put(d.Config, "")
	s.host.Answer(r.Call, leader.PutConsumer(d, old))
}

// ConsumerChanged implements leader.Meta.
func (m *Controller) ConsumerChanged(s *directory.Stream, name string, cfg *api.ConsumerConfig) {
	m.Do(func() {
		switch a := m.serving(s); {
		case a == nil:
		case cfg == nil:
			a.configs.ConsumerSet(s.Name).Remove(name)
		default:
			a.configs.ConsumerSet(s.Name).Put(cfg, "")
		}
	})
}

// ConsumerDeleted implements leader.Meta. A new consumer may have the same name already.
func (m *Controller) ConsumerDeleted(s *directory.Stream, cfg *api.ConsumerConfig) {
	m.Do(func() {
		if a := m.serving(s); a != nil {
			consumers := a.configs.ConsumerSet(s.Name)
			if have := consumers.Consumer(cfg.Name); have != nil && have.Equal(cfg) {
				consumers.Remove(cfg.Name)
			}
		}
	})
}

// serving returns the account of a stream, or nil if the stream is no longer served.
func (m *Controller) serving(s *directory.Stream) *Account {
	if s.Account.Stream([]byte(s.Name)) != s {
		return nil
	}
	return m.accounts[s.Account.Name]
}
