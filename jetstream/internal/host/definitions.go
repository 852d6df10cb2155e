package host

import (
	"bytes"
	"errors"
	"syscall"

	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/assignment"
	"peregrine/jetstream/internal/replica"
	"peregrine/jetstream/store"
)

// In a cluster, a stream in memory comes back after a restart, and its consumers must come back with it. A group keeps
// them in the catalog. A stream without a group has no entry there, so it gets a companion: an empty stream in files, whose
// consumers have the same entries and never any state.

// definitions is the companion of one stream.
type definitions struct {
	asset  *engine.StreamAsset
	byName map[string]*engine.ConsumerAsset
}

func isCompanion(found *replica.Stored) bool { return found.Entry.ID&replica.Companion != 0 }

// takeCompanions gives the companions that the start has found to their streams. Other data of these streams is known.
func (c *Cluster) takeCompanions(stored []*replica.Stored) {
	for _, found := range stored {
		if !isCompanion(found) {
			continue
		}
		id, s := assignment.ID(found.Entry.ID&^replica.Companion), c.config.Shards[found.Shard]
		if c.shards[id] == nil {
			c.shards[id] = s
			c.stored = append(c.stored, assignment.Stored{ID: id, Account: found.Entry.Account, Name: found.Entry.Config.Name})
		}
		// If one copy of a file is damaged and the system has refused the other, the next start may read that one.
		damaged := (errors.Is(found.Err, store.ErrCorrupt) || errors.Is(found.Err, engine.ErrCorrupt)) && !errors.As(found.Err, new(syscall.Errno))
		if damaged {
			s.config.Env.Log.Errorf("JetStream stream '%s > %s' has lost its consumers: %v", found.Entry.Account, found.Entry.Config.Name, found.Err)
		}
		if damaged || c.shards[id] != s { // on another shard, a group has taken the consumers over
			s.post(func() { s.clearHealth(found.ID) })
			s.DeleteStored(found, func() {})
			continue
		}
		s.post(func() {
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
	kept, s := d.definitions, d.shard
	for _, c := range replica.ReadConsumers(other.asset, s.config.Env) {
		if c.Err != nil || kept.byName[c.Entry.Config.Name] != nil {
			continue
		}
		asset, err := s.engine.CreateConsumer(kept.asset, c.Asset.Meta())
		if err != nil {
			s.config.Env.Log.Warnf("JetStream cannot bring consumer %q back before the next start: %v", c.Entry.Config.Name, err)
			return
		}
		kept.byName[c.Entry.Config.Name] = asset
	}
	s.clearHealth(other.asset.ID())
	s.engine.DeleteStream(other.asset)
	s.engine.Ring()
}

func readDefinitions(asset *engine.StreamAsset, s *Shard) *definitions {
	kept := &definitions{asset, map[string]*engine.ConsumerAsset{}}
	for _, c := range replica.ReadConsumers(asset, s.config.Env) {
		if c.Err == nil {
			kept.byName[c.Entry.Config.Name] = c.Asset
		}
	}
	return kept
}

func (d *streamData) dropDefinitions() {
	for _, id := range d.unopened {
		d.shard.clearHealth(id)
		d.shard.engine.Forget(id)
		d.shard.engine.Ring()
	}
	d.unopened = nil
	if kept := d.definitions; kept != nil {
		d.definitions = nil
		d.shard.clearHealth(kept.asset.ID())
		d.shard.engine.DeleteStream(kept.asset)
		d.shard.engine.Ring()
	}
}

// recallConsumers runs when a leader has started. A stream that has begun empty gets the consumers of its companion.
func (m *member) recallConsumers(fromArchive bool) {
	st, d := m.stream, m.data
	if d.definitions != nil && (m.group == nil || m.founding) && !fromArchive {
		var entries []*replica.ConsumerEntry
		for _, c := range replica.ReadConsumers(d.definitions.asset, m.shard.config.Env) {
			if c.Served() && st.handle.Consumer([]byte(c.Entry.Config.Name)) == nil {
				entries = append(entries, c.Entry)
			}
		}
		st.leader.Inherit(entries)
	}
	switch {
	case m.group != nil:
		d.dropDefinitions()
	case fromArchive && st.inMemory:
		for _, c := range replica.ReadConsumers(st.asset, m.shard.config.Env) {
			if c.Err == nil {
				m.keepDefinition(c.Entry, c.Asset.Meta())
			}
		}
	}
}

// keepDefinition stores the entry of a consumer in the companion. It leaves out the consumers that their clients or
// servers replace anyway: those of mirrors and sources, and ordered consumers.
func (m *member) keepDefinition(e *replica.ConsumerEntry, text []byte) {
	cfg, d, shard := &e.Config, m.data, m.shard.engine
	if e.Source != nil || cfg.Direct || cfg.Durable == "" && cfg.MemoryStorage {
		return
	}
	var err error
	if d.definitions == nil {
		err = m.createCompanion()
	}
	if err == nil {
		if c := d.definitions.byName[cfg.Name]; c == nil {
			d.definitions.byName[cfg.Name], err = shard.CreateConsumer(d.definitions.asset, text)
		} else if !bytes.Equal(c.Meta(), text) {
			shard.UpdateConsumer(c, text)
		}
	}
	if err != nil {
		m.shard.config.Env.Log.Warnf("JetStream %s will lack consumer %q after a restart: %v", m.title(), cfg.Name, err)
	} else if cfg.Durable != "" {
		m.answerWhenSafe()
	}
}

func (m *member) createCompanion() (err error) {
	a := m.wanted
	entry := &replica.StreamEntry{Account: a.Account, Created: a.Created, ID: uint64(a.ID) | replica.Companion, Revision: 1,
		Config: api.StreamConfig{Name: a.Name(), Storage: api.StorageFile}}
	replica.Create(m.shard.engine, entry, m.shard.config.Keys(a.Account, a.Name()), func(asset *engine.StreamAsset, failure error) {
		if err = failure; err == nil {
			m.data.definitions = &definitions{asset, map[string]*engine.ConsumerAsset{}}
		}
	})
	return err
}

// answerWhenSafe makes the answer to the present request wait for the local log. Other output of the stream does not.
func (m *member) answerWhenSafe() {
	if c := m.answering; c != nil {
		c.AnswerThrough(new(m.shard.output.Queue(m.shard.output.Local())))
	}
}

// memoryJournal is the leader.Journal of a stream in memory that has no group.
type memoryJournal struct {
	*replica.Journal
	member *member
}

func (j memoryJournal) DefineConsumer(e *replica.ConsumerEntry) (*engine.ConsumerAsset, error) {
	c, err := j.Journal.DefineConsumer(e)
	if err == nil {
		j.member.keepDefinition(e, c.Meta())
	}
	return c, err
}

func (j memoryJournal) RedefineConsumer(c *engine.ConsumerAsset, e *replica.ConsumerEntry) {
	j.Journal.RedefineConsumer(c, e)
	j.member.keepDefinition(e, c.Meta())
}

func (j memoryJournal) DeleteConsumer(id engine.ID) {
	m := j.member
	if c, kept := m.shard.engine.Consumer(id), m.data.definitions; c != nil && kept != nil {
		if e, _, err := replica.ReadConsumer(c.Meta()); err == nil && e.Source == nil && kept.byName[e.Config.Name] != nil {
			m.shard.engine.DeleteConsumer(kept.byName[e.Config.Name])
			if delete(kept.byName, e.Config.Name); e.Config.Durable != "" {
				m.answerWhenSafe()
			}
		}
	}
	j.Journal.DeleteConsumer(id)
}
