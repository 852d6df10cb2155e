package jetstream

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"peregrine/jetstream/api"
)

// An account has JetStream as long as it has limits.
//
//	found ── restore ──▶ served ── withdraw ──▶ found
//
// Streams of an account without JetStream stay on their shards as the engine opened them.

// Enable gives an account JetStream, or other limits if it has it. Without limits, the
// account has none: its API answers that, and its streams are kept until it has limits again.
// ready is called when the streams of earlier runs are served.
func (js *JetStream) Enable(place Place, limits *AccountLimits, ready func(error)) {
	js.controller.do(func() {
		a := js.account(place.Name())
		misfit := js.fits(a, limits)
		if a == nil {
			a = &Account{js: js, place: place, name: place.Name(), streams: map[string]*Stream{}, changing: map[string]*Stream{}}
			a.origin = fmt.Appendf(nil, "%s.%s.", cmp.Or(js.options.Domain, "_"), api.Hash(a.name))
			js.mu.Lock()
			js.accounts[a.name] = a
			js.mu.Unlock()
		}
		if misfit != nil { // the account keeps what it had
			ready(errors.Join(misfit, a.answer()))
			return
		}
		had := a.limits.Swap(limits) != nil
		switch {
		case a.waiting != nil:
			a.waiting = append(a.waiting, ready)
		case limits == nil:
			if had {
				a.withdraw()
			}
			ready(a.answer())
		case had:
			ready(nil)
		default:
			a.waiting = []func(error){ready}
			a.restore()
		}
	})
}

// fits refuses limits of a, which may be nil, that the server could not keep together with those of
// all other accounts.
func (js *JetStream) fits(a *Account, limits *AccountLimits) error {
	memory, storage := limits.sizes()
	if memory == 0 && storage == 0 {
		return nil
	}
	js.mu.RLock()
	for _, other := range js.accounts {
		if other != a {
			m, s := other.limits.Load().sizes()
			memory, storage = plus(memory, m), plus(storage, s)
		}
	}
	js.mu.RUnlock()
	most := js.capacity.Load()
	switch {
	case memory > most.maxMemory:
		return api.ErrMemoryResourcesExceeded.Err()
	case storage > most.maxStore:
		return api.ErrStorageResourcesExceeded.Err()
	}
	return nil
}

// sizes are what the limits promise to the account. No limit promises nothing.
func (l *AccountLimits) sizes() (memory, storage int64) {
	if l == nil {
		return 0, 0
	}
	memory, storage = max(l.MaxMemory, 0), max(l.MaxStorage, 0)
	for _, tier := range l.Tiers {
		memory, storage = plus(memory, max(tier.MaxMemory, 0)), plus(storage, max(tier.MaxStorage, 0))
	}
	return memory, storage
}

// plus adds sizes, which are not negative.
func plus(a, b int64) int64 {
	if a > math.MaxInt64-b {
		return math.MaxInt64
	}
	return a + b
}

// Disable takes JetStream away from an account that is gone. Its streams are kept.
func (js *JetStream) Disable(name string) {
	js.mu.RLock()
	a := js.accounts[name]
	js.mu.RUnlock()
	if a != nil {
		js.Enable(a.place, nil, func(error) {})
	}
}

// Stored returns the accounts that have streams on disk and no JetStream, in order.
func (js *JetStream) Stored() []string {
	var names []string
	done := make(chan struct{})
	js.controller.do(func() {
		for name := range js.found {
			names = append(names, name)
		}
		close(done)
	})
	js.wait(done)
	slices.Sort(names)
	return names
}

// Names returns the accounts that were enabled once.
func (js *JetStream) Names() []string {
	js.mu.RLock()
	defer js.mu.RUnlock()
	names := make([]string, 0, len(js.accounts))
	for name := range js.accounts {
		names = append(names, name)
	}
	return names
}

// restore serves the streams that the account has from earlier, then its API. On the
// controller, as all below.
func (a *Account) restore() {
	found := a.js.found[a.name]
	delete(a.js.found, a.name)
	slices.SortFunc(found, func(a, b *foundStream) int { return cmp.Compare(a.meta.Config.Name, b.meta.Config.Name) })
	left := 1
	done := func() {
		if left--; left == 0 {
			a.restored()
		}
	}
	for _, f := range found {
		if a.offline[f.meta.Config.Name] != nil || a.set.Stream(f.meta.Config.Name) != nil {
			a.js.log.Errorf("JetStream has two streams '%s > %s': the one made at %s is not served", a.name, f.meta.Config.Name, f.meta.Created)
			continue
		}
		left++
		a.revive(a.handle(f), f, done)
	}
	done()
}

// handle makes the handle of a stream that is to be served.
func (a *Account) handle(f *foundStream) *Stream {
	s := &Stream{acc: a, name: f.meta.Config.Name, shard: f.shard, consumers: map[string]*Consumer{}}
	s.config.Store(&f.meta.Config)
	return s
}

// revive serves a stream from earlier, or takes note that it is offline.
func (a *Account) revive(s *Stream, f *foundStream, done func()) {
	if f.offline != "" {
		a.park(f)
		done()
		return
	}
	// Its name and subjects are taken from now on.
	a.reserve(&f.meta.Config, 1)
	a.set.Put(&f.meta.Config, f.meta.Created, "")
	f.shard.streams.Add(1)
	begun := time.Now()
	a.js.log.Noticef("  Starting restore for stream '%s > %s'", a.name, s.name)
	f.shard.do(func() {
		metas := f.metas
		f.metas = nil // the consumers change from now on
		f.shard.revive(s, f.asset, f.meta, metas, false, func(err error) {
			consumers := s.configs()
			msgs, _ := f.asset.Messages.Held()
			if err != nil && s.asset != nil {
				s.asset.retire()
			}
			a.js.controller.do(func() {
				if err != nil {
					a.reserve(&f.meta.Config, -1)
					a.set.Remove(s.name)
					f.offline = "could not be recovered: " + err.Error()
					a.js.lose(f.id, err)
					a.park(f)
					done()
					return
				}
				a.js.log.Noticef("  Restored %d messages for stream '%s > %s' in %s", msgs, a.name, s.name, time.Since(begun).Round(time.Millisecond))
				if len(consumers) > 0 {
					a.js.log.Noticef("  Recovering %d consumers for stream - '%s > %s'", len(consumers), a.name, s.name)
				}
				for _, c := range consumers {
					a.set.ConsumerSet(s.name).Put(c, "")
				}
				a.mu.Lock()
				a.streams[s.name] = s
				a.mu.Unlock()
				done()
			})
		})
	})
}

// restored ends what restore has begun.
func (a *Account) restored() {
	if a.limits.Load() == nil { // they were taken away meanwhile
		a.withdraw()
	}
	err := a.serve()
	waiting := a.waiting
	a.waiting = nil
	for _, ready := range waiting {
		ready(err)
	}
}

// withdraw stops serving the account's streams. They stay as they are, for restore.
func (a *Account) withdraw() {
	a.part()
	if len(a.streams)+len(a.offline) > 0 {
		a.js.log.Warnf("JetStream account '%s' has streams that are not served any more: the account is gone, or has no JetStream. Their data is kept", a.name)
	}
	for _, s := range a.every() {
		if a.changing[s.name] == nil { // else end does it
			a.shelve(s)
		}
	}
	for _, f := range a.offline {
		a.unpark(f)
		a.js.found[a.name] = append(a.js.found[a.name], f)
	}
}

// shelve stops serving one stream.
func (a *Account) shelve(s *Stream) {
	cfg := s.config.Load()
	for subject, leave := range s.leave {
		leave()
		delete(s.leave, subject)
	}
	a.mu.Lock()
	delete(a.streams, s.name)
	a.mu.Unlock()
	a.reserve(cfg, -1)
	a.set.Remove(s.name)
	a.js.found[a.name] = append(a.js.found[a.name], &foundStream{
		shard: s.shard, id: s.asset.engine.ID(), asset: s.asset.engine, meta: &streamMeta{Account: a.name, Created: s.created, Config: *cfg},
	})
	s.shard.streams.Add(-1)
	s.do(s.asset.retire)
}

// part ends interest in what serve has begun, but for the API.
func (a *Account) part() {
	for _, leave := range a.leave {
		leave()
	}
	a.leave = nil
	for _, s := range a.every() {
		for subject, leave := range s.leave {
			leave()
			delete(s.leave, subject)
		}
	}
}

// answer begins to take requests to the account's API. Without JetStream it says so.
func (a *Account) answer() error {
	if a.api != nil {
		return nil
	}
	leave, err := a.place.Join(apiPrefix+">", apiReceiver{a, len(apiPrefix)})
	if err == nil {
		a.api = leave
	}
	return err
}

// serve begins to take messages for the account's API and its streams.
func (a *Account) serve() error {
	if err := a.answer(); err != nil || a.limits.Load() == nil {
		return err
	}
	for subject, r := range map[string]Receiver{"$JS.ACK.>": ackReceiver{a}, "$JS.FC.>": flowReceiver{a}} {
		leave, err := a.place.Join(subject, r)
		if err != nil {
			return err
		}
		a.leave = append(a.leave, leave)
	}
	for _, s := range a.every() {
		for _, subject := range s.config.Load().Subjects {
			if err := s.rejoin(nil, []string{subject}); err != nil { // an older version took it
				a.js.log.Errorf("JetStream stream '%s > %s' takes nothing from subject %q: %v", a.name, s.name, subject, err)
			}
		}
	}
	return nil
}

// account finds an account that was enabled once.
func (js *JetStream) account(name string) *Account {
	js.mu.RLock()
	defer js.mu.RUnlock()
	return js.accounts[name]
}
