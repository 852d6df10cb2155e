package jetstream

import (
	"cmp"
	"fmt"
	"slices"

	"peregrine/jetstream/api"
	"peregrine/jetstream/backup"
	"peregrine/jetstream/engine"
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
	config  *api.ConsumerConfig   // nil: unknown
	filters []string              // none: all messages, or the configuration is unknown
	asset   *engine.ConsumerAsset // nil if the engine could not open it
	member  *stream.Member
}

func (*lostConsumer) Stored(store.Seq, int64)  {}
func (*lostConsumer) Oldest() store.Seq        { return 1 }
func (*lostConsumer) Removed(store.Seq, int64) {}
func (*lostConsumer) Purged(int64)             {}
func (*lostConsumer) Passed(store.Seq, int64)  {}
func (*lostConsumer) Needs(store.Seq) bool     { return true }

// lostName is the name of a consumer whose entry in the catalog cannot be read. The log names its
// files in the same way.
func lostName(id engine.ID) string { return fmt.Sprintf("%016x", uint64(id)) }

// lostOf returns the consumers of a stream that could not be opened.
func (js *JetStream) lostOf(of engine.ID) (ids []engine.ID) {
	js.mu.RLock()
	defer js.mu.RUnlock()
	for id, t := range js.troubles {
		if t.lost && t.consumer != "" {
			if _, parent := js.engine.Meta(id); parent == of {
				ids = append(ids, id)
			}
		}
	}
	slices.Sort(ids)
	return ids
}

// standIn adds a lostConsumer. asset may be nil.
func (a *streamAsset) standIn(id engine.ID, asset *engine.ConsumerAsset) {
	l := &lostConsumer{id: id, name: lostName(id), asset: asset}
	text, _ := a.shard.js.engine.Meta(id)
	if m, _, err := readConsumerMeta(text); err == nil {
		if m.Source != nil {
			return // the headers of the messages tell the position of a source
		}
		l.name, l.config, l.filters = m.Config.Name, &m.Config, filtersOf(&m.Config)
	}
	var err error
	if l.member, err = a.core.Add(l, l.filters, true); err != nil {
		l.filters = nil
		l.member, _ = a.core.Add(l, nil, true) // only a filter can be invalid
	}
	a.lost = append(a.lost, l)
}

// forgetLost deletes a consumer that could not be opened, and reports whether there was one.
func (a *streamAsset) forgetLost(name string) (found bool) {
	s := a.shard
	a.lost = slices.DeleteFunc(a.lost, func(l *lostConsumer) bool {
		if l.name != name {
			return false
		}
		if l.asset != nil {
			s.engine.DeleteConsumer(l.asset)
		} else {
			s.engine.Forget(l.id)
		}
		s.js.forgive(l.id)
		// If the stream has stopped, Failed reports that.
		_ = a.core.Drop(l.member, s.now, &s.effects)
		found = true
		return true
	})
	if found {
		a.after(0)
	}
	return found
}

// archivedLost returns the lost consumers of a stream with interest retention for an archive. They begin
// again at the first message. Without them, a restore would remove the messages that only they need.
func (a *streamAsset) archivedLost() (list []*backup.Consumer) {
	if a.core.Config().Retention != api.RetentionInterest {
		return nil
	}
	for _, l := range a.lost {
		cfg := cmp.Or(l.config, &api.ConsumerConfig{Name: l.name, Durable: l.name, AckPolicy: api.AckExplicit})
		if !cfg.Direct {
			list = append(list, &backup.Consumer{Config: cfg, State: &backup.ConsumerState{}})
		}
	}
	return list
}

// checkLost refuses a consumer of a work queue that could take the messages of a lost one.
func (a *streamAsset) checkLost(cfg *api.ConsumerConfig) *api.Error {
	if a.core.Config().Retention != api.RetentionWorkQueue || cfg.Direct || cfg.Sourcing {
		return nil
	}
	for _, l := range a.lost {
		if l.name != cfg.Name && overlap(l.filters, filtersOf(cfg)) {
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
