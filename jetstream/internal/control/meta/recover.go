package meta

import (
	"cmp"
	"slices"
	"time"

	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/state/replica"
)

// recoverAll serves the stored streams of the account, and then its API.
func (a *Account) recoverAll() {
	name := a.shared.Name
	list := a.m.stored[name]
	delete(a.m.stored, name)
	slices.SortStableFunc(list, func(a, b *replica.Stored) int { return cmp.Compare(a.Entry.Config.Name, b.Entry.Config.Name) })
	left := 1
	done := func() {
		if left--; left == 0 {
			a.recovered()
		}
	}
	for _, stored := range list {
		if e := stored.Entry; a.offline[e.Config.Name] != nil || a.configs.Stream(e.Config.Name) != nil {
			a.m.env.Log.Errorf("JetStream has two streams '%s > %s': the one made at %s is not served", name, e.Config.Name, e.Created)
			continue
		}
		left++
		a.streamFor(stored).recover(stored, done)
	}
	done()
}

// recovered ends recoverAll.
func (a *Account) recovered() {
	if !a.shared.Enabled() { // the limits were taken away meanwhile
		a.withdraw()
	}
	err := a.subscribeAll()
	waiting := a.recovering
	a.recovering = nil
	for _, ready := range waiting {
		ready(err)
	}
	requests := a.deferred
	a.deferred = nil
	for _, r := range requests {
		a.m.countDeferred(r, -1)
		a.m.serve(r)
	}
}

// streamFor returns a stream that is not served yet, on the shard that has the stored data.
func (a *Account) streamFor(stored *replica.Stored) *stream {
	s := a.newStream(a.m.shards[stored.Shard], &stored.Entry.Config)
	s.created = stored.Entry.Created
	return s
}

// recover serves a stored stream, or takes it offline. It does not subscribe to the stream's subjects.
func (s *stream) recover(stored *replica.Stored, done func()) {
	a := s.account
	env := s.account.m.env
	cfg := s.config()
	if stored.Offline != "" {
		a.addOffline(stored)
		done()
		return
	}
	a.reserve(cfg, s.created, "")
	a.m.placed[stored.Shard]++
	begun := env.Time()
	env.Log.Noticef("  Starting restore for stream '%s > %s'", a.shared.Name, s.name)
	s.host.Recover(stored, func(r host.Recovered, err error) {
		defer done()
		if err != nil {
			a.release(cfg)
			stored.Fail(err)
			a.m.config.Health.Lost(stored.ID, err)
			a.addOffline(stored)
			return
		}
		env.Log.Noticef("  Restored %d messages for stream '%s > %s' in %s", r.Messages, a.shared.Name, s.name,
			env.Time().Sub(begun).Round(time.Millisecond))
		if len(r.Consumers) > 0 {
			env.Log.Noticef("  Recovering %d consumers for stream - '%s > %s'", len(r.Consumers), a.shared.Name, s.name)
		}
		for _, c := range r.Consumers {
			a.configs.ConsumerSet(s.name).Put(c, "")
		}
		s.list()
	})
}

// withdraw stops serving the account's streams. They stay as they are, for recoverAll.
func (a *Account) withdraw() {
	a.unsubscribeData()
	if len(a.streams)+len(a.offline) > 0 {
		a.m.env.Log.Warnf("JetStream account '%s' has streams that are not served any more: the account is gone, or has no JetStream. "+
			"Their data is kept (see docs/operations.md#data-is-kept-and-not-served)", a.shared.Name)
	}
	for _, s := range byName(a.streams) {
		if a.changing[s.name] == nil { // else endChange suspends the stream
			s.suspend()
		}
	}
	for _, stored := range byName(a.offline) {
		a.removeOffline(stored)
		a.m.keepStored(stored)
	}
}

// suspend stops serving one stream.
func (s *stream) suspend() {
	a := s.account
	cfg := s.config()
	s.unlist()
	a.m.placed[s.host.Shard().Index()]--
	a.m.keepStored(s.host.Suspend(&replica.StreamEntry{Account: a.shared.Name, Created: s.created, Config: *cfg}))
}
