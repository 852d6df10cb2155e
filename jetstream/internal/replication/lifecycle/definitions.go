package lifecycle

import (
	"bytes"
	"errors"

	"peregrine/internal/base/machine"
	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/store"
)

// In a cluster, an in-memory stream comes back after a restart, and its consumers must come back with it. A group keeps
// them in the catalog. A stream without a group has no entry there, so it gets a companion: an empty stream in files, whose
// consumers have the same entries and never any state.

// definitions is the companion of one stream.
type definitions struct {
	asset  *engine.StreamAsset
	byName map[string]*engine.ConsumerAsset
}

func isCompanion(found *replica.Stored) bool { return found.Entry.ID&replica.Companion != 0 }

// takeCompanions gives the companions found at startup to their streams. Other data of these streams is known.
func (c *Cluster) takeCompanions(stored []*replica.Stored) {
	for _, found := range stored {
		if !isCompanion(found) {
			continue
		}
		id := assignment.ID(found.Entry.ID &^ replica.Companion)
		s := c.shards[found.Shard]
		if c.homes[id] == nil {
			c.homes[id] = s
			c.stored = append(c.stored, assignment.Stored{ID: id, Account: found.Entry.Account, Name: found.Entry.Config.Name})
		}
		// If one copy of a file is damaged and the system has refused the other, the next start may read that one.
		damaged := (errors.Is(found.Err, store.ErrCorrupt) || errors.Is(found.Err, engine.ErrCorrupt)) && !machine.IsSystemError(found.Err)
		if damaged {
			s.Env().Log.Errorf("JetStream stream '%s > %s' has lost its consumers: %v", found.Entry.Account, found.Entry.Config.Name, found.Err)
		}
		if damaged || c.homes[id] != s { // on another shard, a group has taken the consumers over
			s.Post(func() { s.ClearHealth(found.ID) })
			s.DeleteStored(found, func() {})
			continue
		}
		s.Post(func() {
			s.withData(id, func(d *streamData) {
				if found.Asset == nil { // the health check reports it, and the next start tries again
					d.unopened = append(d.unopened, found.ID)
				} else {
					d.addDefinitions(readDefinitions(found.Asset, s))
				}
			})
		})
	}
}

// addDefinitions takes a companion. A stream has several if a run could not open one. The newest then gets the consumers that it lacks.
func (d *streamData) addDefinitions(other *definitions) {
	if d.definitions == nil || d.definitions.asset.ID() < other.asset.ID() {
		d.definitions, other = other, d.definitions
	}
	if other == nil {
		return
	}
	kept := d.definitions
	s := d.shard
	for _, c := range replica.ReadConsumers(other.asset, s.Env()) {
		if c.Err != nil || kept.byName[c.Entry.Config.Name] != nil {
			continue
		}
		asset, err := s.Engine().CreateConsumer(kept.asset, c.Asset.Meta())
		if err != nil {
			s.Env().Log.Warnf("JetStream cannot bring consumer %q back before the next start: %v", c.Entry.Config.Name, err)
			return
		}
		kept.byName[c.Entry.Config.Name] = asset
	}
	s.ClearHealth(other.asset.ID())
	s.Engine().DeleteStream(other.asset)
	s.Engine().Ring()
}

func readDefinitions(asset *engine.StreamAsset, s *shard) *definitions {
	kept := &definitions{asset, map[string]*engine.ConsumerAsset{}}
	for _, c := range replica.ReadConsumers(asset, s.Env()) {
		if c.Err == nil {
			kept.byName[c.Entry.Config.Name] = c.Asset
		}
	}
	return kept
}

func (d *streamData) dropDefinitions() {
	for _, id := range d.unopened {
		d.shard.ClearHealth(id)
		d.shard.Engine().Forget(id)
		d.shard.Engine().Ring()
	}
	d.unopened = nil
	if kept := d.definitions; kept != nil {
		d.definitions = nil
		d.shard.ClearHealth(kept.asset.ID())
		d.shard.Engine().DeleteStream(kept.asset)
		d.shard.Engine().Ring()
	}
}

// companion is the view of a replica that writes its definitions.
type companion struct{ *Replica }

// recallConsumers runs when a leader has started. A stream that has begun empty gets the consumers of its companion.
func (r companion) recallConsumers(fromArchive bool) {
	st := r.stream
	d := r.data
	if d.definitions != nil && (r.group == nil || r.bootstrapped) && !fromArchive {
		var entries []*replica.ConsumerEntry
		for _, c := range replica.ReadConsumers(d.definitions.asset, r.shard.Env()) {
			if c.Served() && st.Handle().Consumer([]byte(c.Entry.Config.Name)) == nil {
				entries = append(entries, c.Entry)
			}
		}
		st.Leader().Inherit(entries)
	}
	switch {
	case r.group != nil:
		d.dropDefinitions()
	case fromArchive && st.InMemory():
		for _, c := range replica.ReadConsumers(st.Asset(), r.shard.Env()) {
			if c.Err == nil {
				r.keepDefinition(c.Entry, c.Asset.Meta())
			}
		}
	}
}

// keepDefinition stores the entry of a consumer in the companion. It leaves out the consumers that their clients or
// servers replace anyway: those of mirrors and sources, and ordered consumers.
func (r companion) keepDefinition(e *replica.ConsumerEntry, text []byte) {
	cfg := &e.Config
	d := r.data
	shard := r.shard.Engine()
	if e.Source != nil || cfg.Direct || (cfg.Durable == "" && cfg.MemoryStorage) {
		return
	}
	var err error
	if d.definitions == nil {
		err = r.createCompanion()
	}
	if err == nil {
		if c := d.definitions.byName[cfg.Name]; c == nil {
			d.definitions.byName[cfg.Name], err = shard.CreateConsumer(d.definitions.asset, text)
		} else if !bytes.Equal(c.Meta(), text) {
			shard.UpdateConsumer(c, text)
		}
	}
	if err != nil {
		r.shard.Env().Log.Warnf("JetStream %s will lack consumer %q after a restart: %v", r.stream.Title(), cfg.Name, err)
	} else if cfg.Durable != "" {
		r.stream.AnswerAfterLocalLog()
	}
}

func (r companion) createCompanion() (err error) {
	a := r.wanted
	entry := &replica.StreamEntry{Account: a.Account, Created: a.Created, ID: uint64(a.ID) | replica.Companion, Revision: 1,
		Config: api.StreamConfig{Name: a.Name(), Storage: api.StorageFile}}
	replica.Create(r.shard.Engine(), entry, r.shard.Config().Keys(a.Account, a.Name()), func(asset *engine.StreamAsset, failure error) {
		if err = failure; err == nil {
			r.data.definitions = &definitions{asset, map[string]*engine.ConsumerAsset{}}
		}
	})
	return err
}

// memoryJournal is the leader.Journal of an in-memory stream that has no group.
type memoryJournal struct {
	*replica.Journal
	companion companion
}

func (j memoryJournal) DefineConsumer(e *replica.ConsumerEntry) (*engine.ConsumerAsset, error) {
	c, err := j.Journal.DefineConsumer(e)
	if err == nil {
		j.companion.keepDefinition(e, c.Meta())
	}
	return c, err
}

func (j memoryJournal) RedefineConsumer(c *engine.ConsumerAsset, e *replica.ConsumerEntry) {
	j.Journal.RedefineConsumer(c, e)
	j.companion.keepDefinition(e, c.Meta())
}

func (j memoryJournal) DeleteConsumer(id engine.ID) {
	r := j.companion
	if c, kept := r.shard.Engine().Consumer(id), r.data.definitions; c != nil && kept != nil {
		if e, _, err := replica.ReadConsumer(c.Meta()); err == nil && e.Source == nil && kept.byName[e.Config.Name] != nil {
			r.shard.Engine().DeleteConsumer(kept.byName[e.Config.Name])
			delete(kept.byName, e.Config.Name)
			if e.Config.Durable != "" {
				r.stream.AnswerAfterLocalLog()
			}
		}
	}
	j.Journal.DeleteConsumer(id)
}
