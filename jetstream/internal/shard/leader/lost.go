package leader

import (
	"cmp"
	"slices"

	"peregrine/jetstream/api"
	"peregrine/jetstream/backup"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/store"
	"peregrine/jetstream/stream"
	"peregrine/sublist"
)

// lostConsumer stands in for a consumer that could not be opened. Its position is unknown, so it
// needs every message that matches its filters, until a client deletes it or creates it again.
// It implements stream.Consumer.
type lostConsumer struct {
	id      engine.ID
	name    string
	config  *api.ConsumerConfig // nil: unknown
	filters []string            // none: all messages, or the configuration is unknown
	member  *stream.Member
}

func (*lostConsumer) Stored(store.Seq, int64)  {}
func (*lostConsumer) Oldest() store.Seq        { return 1 }
func (*lostConsumer) Removed(store.Seq, int64) {}
func (*lostConsumer) Purged(int64)             {}
func (*lostConsumer) Passed(store.Seq, int64)  {}
func (*lostConsumer) Needs(store.Seq) bool     { return true }

// addLost stands in for a consumer that cannot be served.
func (s *Stream) addLost(c *replica.StoredConsumer) {
	l := &lostConsumer{id: c.ID, name: replica.UnknownName(c.ID)}
	if e := c.Entry; e != nil {
		if e.Source != nil {
			return // the headers of the messages have the position of a source
		}
		l.name = e.Config.Name
		l.config = &e.Config
		l.filters = e.Config.Filters()
	}
	var err error
	if l.member, err = s.rules.Add(l, l.filters, true, s.set.now); err != nil {
		l.filters = nil
		l.member, _ = s.rules.Add(l, nil, true, s.set.now) // only a filter can be invalid
	}
	s.lost = append(s.lost, l)
}

// deleteLost deletes a consumer that could not be opened, and reports whether there was one.
func (s *Stream) deleteLost(name string) (found bool) {
	s.lost = slices.DeleteFunc(s.lost, func(l *lostConsumer) bool {
		if l.name != name {
			return false
		}
		s.journal.DeleteConsumer(l.id)
		s.set.shared.Health.Clear(l.id)
		_ = s.rules.Drop(l.member, s.set.now, &s.set.effects) // the engine reports a stream that has stopped
		found = true
		return true
	})
	if found {
		s.afterChange()
	}
	return found
}

// archivedLost returns the lost consumers of a stream with interest retention for an archive. They begin
// again at the first message. Without them, a restore would remove the messages that only they need.
func (s *Stream) archivedLost() (list []*backup.Consumer) {
	if s.rules.Config().Retention != api.RetentionInterest {
		return nil
	}
	for _, l := range s.lost {
		cfg := cmp.Or(l.config, &api.ConsumerConfig{Name: l.name, Durable: l.name, AckPolicy: api.AckExplicit})
		if !cfg.Direct {
			list = append(list, &backup.Consumer{Config: cfg, State: &backup.ConsumerState{}})
		}
	}
	return list
}

// LostConsumers returns the consumers that a backup adds to those of the stream's store: the lost ones of an interest stream.
func LostConsumers(s *Stream) []*backup.Consumer { return s.archivedLost() }

// checkLost refuses a consumer of a work queue that could take the messages of a lost one.
func (s *Stream) checkLost(cfg *api.ConsumerConfig) *api.Error {
	if s.rules.Config().Retention != api.RetentionWorkQueue || cfg.Direct || cfg.Sourcing {
		return nil
	}
	for _, l := range s.lost {
		if l.name != cfg.Name && overlap(l.filters, cfg.Filters()) {
			return api.ErrConsumerWQConsumerNotUnique.Err()
		}
	}
	return nil
}

// overlap reports whether a subject can match two lists of filters. An empty list matches all.
func overlap(a, b []string) bool {
	return len(a) == 0 || len(b) == 0 || slices.ContainsFunc(a, func(one string) bool {
		return slices.ContainsFunc(b, func(other string) bool { return sublist.SubjectsCollide(one, other) })
	})
}
