package meta

import (
	"maps"
	"slices"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/replication/lifecycle"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/state/replica"
)

// A stream that this version cannot serve, or that could not be opened, is offline. It is shown with
// the reason, stays as it is, and can be deleted. It keeps its name and subjects, so that nobody
// creates an empty stream in its place by mistake.

func (a *Account) addOffline(s *replica.Stored) {
	cfg := &s.Entry.Config
	a.offline[cfg.Name] = s
	a.reserve(cfg, s.Entry.Created, s.Offline)
	a.m.env.Log.Warnf("JetStream stream '%s > %s' is offline: %s (see docs/operations.md#a-stream-is-offline)", a.shared.Name,
		cfg.Name, s.Offline)
}

// removeOffline undoes addOffline, unless that has happened already.
func (a *Account) removeOffline(s *replica.Stored) {
	if cfg := &s.Entry.Config; a.offline[cfg.Name] == s {
		delete(a.offline, cfg.Name)
		a.release(cfg)
		a.m.config.Health.Clear(s.ID)
	}
}

// offlineMatching returns the names of the offline streams that match a filter, in order.
func (a *Account) offlineMatching(filter string) (names []string) {
	for name, s := range a.offline {
		if matches(&s.Entry.Config, filter) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// offlineStream returns the stream that the first argument of a request names, if it is offline.
func (a *Account) offlineStream(r *Request) *replica.Stored {
	if len(r.Args) == 0 {
		return nil
	}
	return a.offline[r.Args[0]]
}

// refuseOffline answers a request that only a served stream could answer.
func refuseOffline(r *Request, s *replica.Stored) {
	if len(r.Args) > 1 {
		reason, found := s.Consumers[r.Args[1]]
		switch {
		case !found && s.Consumers != nil:
			r.Fail(api.ErrConsumerNotFound.Err())
			return
		case reason != "":
			r.Fail(api.ErrConsumerOfflineReason.With(reason))
			return
		}
	}
	r.Fail(api.ErrStreamOfflineReason.With(s.Offline))
}

// answerUnsupported answers a request in a cluster if the local data of its stream has a consumer that this version
// cannot serve. It returns false otherwise.
func (a *Account) answerUnsupported(r *Request, name string) bool {
	stored := Unsupported(a.shared, name)
	if stored == nil {
		return false
	}
	if answer := r.handlers.Offline; answer != nil {
		answer(a, r, stored)
	} else {
		refuseOffline(r, stored)
	}
	return true
}

// Unsupported is lifecycle.Unsupported for the local replica of a stream, which need not exist. Any goroutine may call it.
func Unsupported(a *directory.Account, stream string) *replica.Stored {
	if handle := a.Stream([]byte(stream)); handle != nil {
		return lifecycle.Unsupported(host.Of(handle))
	}
	return nil
}

// OfflineConsumerNames answers CONSUMER.NAMES for an offline stream.
func OfflineConsumerNames(_ *Account, r *Request, s *replica.Stored) {
	names := slices.Sorted(maps.Keys(s.Consumers))
	from, to, paged := api.Page(r.Request.(*api.ConsumersRequest).Offset, len(names), api.NamesLimit)
	r.Answer(&api.ConsumerNamesResponse{Response: r.Response(), Paged: paged, Consumers: names[from:to]})
}

// ListOfflineConsumers answers CONSUMER.LIST for an offline stream.
func ListOfflineConsumers(_ *Account, r *Request, s *replica.Stored) {
	names := slices.Sorted(maps.Keys(s.Consumers))
	from, to, paged := api.Page(r.Request.(*api.ConsumersRequest).Offset, len(names), api.ListLimit)
	answer := &api.ConsumerListResponse{
		Response: r.Response(), Paged: paged, Consumers: []*api.ConsumerInfo{}, Missing: names[from:to], Offline: map[string]string{},
	}
	for _, name := range answer.Missing {
		answer.Offline[name] = s.ConsumerOffline(name)
	}
	r.Answer(answer)
}

// DeleteOfflineStream answers STREAM.DELETE for an offline stream.
func DeleteOfflineStream(a *Account, r *Request, s *replica.Stored) {
	if !a.deferIfChanging(r, r.Args[0]) {
		a.deleteOffline(s, r.Succeed)
	}
}

// deleteOffline deletes an offline stream with its data.
func (a *Account) deleteOffline(stored *replica.Stored, done func()) {
	a.m.deleteStored(stored, done)
	a.removeOffline(stored)
}

// deleteStored deletes a stream that is not served. done runs when the deletion is durable.
func (m *Controller) deleteStored(s *replica.Stored, done func()) {
	account := s.Entry.Account
	m.stored[account] = slices.DeleteFunc(m.stored[account], func(other *replica.Stored) bool { return other == s })
	if len(m.stored[account]) == 0 {
		delete(m.stored, account)
	}
	m.config.Health.Clear(s.ID)
	m.shards[s.Shard].DeleteStored(s, done)
}

// DeleteOfflineConsumer answers CONSUMER.DELETE for an offline stream. If only that consumer has kept
// the stream offline, the stream is served again.
func DeleteOfflineConsumer(a *Account, r *Request, stored *replica.Stored) {
	if a.deferIfChanging(r, r.Args[0]) {
		return
	}
	if _, found := stored.Consumers[r.Args[1]]; !found || stored.Asset == nil {
		refuseOffline(r, stored)
		return
	}
	if a.m.node != nil {
		lifecycle.DeleteStoppedConsumer(host.Of(a.shared.Stream([]byte(r.Args[0]))), r.Args[1], r.finish)
		return
	}
	s := a.streamFor(stored)
	s.beginChange()
	a.m.shards[stored.Shard].DeleteStoredConsumer(stored, r.Args[1], func(after *replica.Stored) {
		finish := func() {
			r.Succeed()
			s.endChange()
		}
		if a.offline[s.name] != stored { // the account has lost JetStream meanwhile
			*stored = *after
			finish()
			return
		}
		a.removeOffline(stored)
		s.recover(after, func() {
			if a.streams[s.name] == s {
				if err := s.resubscribe(nil, s.config().Subjects); err != nil {
					a.m.env.Log.Errorf("JetStream stream %q: %v", s.name, err)
				}
			}
			finish()
		})
	})
}
