package host

import (
	"errors"
	"slices"

	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/replica"
)

// A consumer of a later version stops the member of its stream, because nobody here knows which messages it needs. The
// group goes on replicating, see unserved. The member is opened again when the last such consumer is deleted.
//
//	start finds the consumer ──────────────────┐
//	follower ─ Lead ─▶ finds it ─▶ opens again ─┴─▶ stopped ─ the consumer is deleted ─▶ opens again

// Unsupported describes a stream of a cluster whose data has a consumer that this version cannot serve. It returns nil
// for other streams. The result is immutable. Any goroutine may call Unsupported.
func (st *Stream) Unsupported() *replica.Stored { return st.unsupported.Load() }

// stopsAtOpening stops the member if its data has a consumer of a later version.
func (m *member) stopsAtOpening() bool {
	d := m.data
	if d.stored == nil || d.stored.Consumers == nil {
		return false
	}
	if g := d.asset.Group(); g != nil && (g.Err() != nil || g.Spec().Replica != m.self.Replica) { // a new replica replaces it
		d.stored = nil
		return false
	}
	if !m.surveyConsumers() {
		return false
	}
	d.stopped = m
	m.fail(errors.New(d.stored.Offline), api.ErrStreamOfflineReason.With(d.stored.Offline))
	return true
}

// surveyConsumers reads the consumers again, and reports whether one of them stops the member.
func (m *member) surveyConsumers() bool {
	d := m.data
	found := *d.stored // other goroutines may have the old one
	found.Survey(m.shard.config.Env)
	found.TakeConsumers()
	if d.stored = &found; found.Offline == "" {
		return false
	}
	m.stream.unsupported.Store(&found)
	m.reportToController(func() { m.cluster.config.Stopped(m.replica.wanted.ID, found.Offline) })
	return true
}

// reviewStopped runs after the consumers of a stream without a serving member have changed.
func (d *streamData) reviewStopped() {
	if m := d.stopped; m != nil && !m.closed && !m.surveyConsumers() {
		d.stopped = nil
		m.reportToController(m.replica.reopen)
	}
}

// stopForConsumer stops a member that has been elected, and has found a consumer of a later version.
func (m *member) stopForConsumer() {
	asset := m.data.asset
	m.data.stored = &replica.Stored{Shard: m.shard.Index(), ID: asset.ID(), Asset: asset, Entry: m.entry(m.revision), Consumers: map[string]string{}}
	m.reportToController(m.replica.reopen)
}

// DeleteStoppedConsumer deletes a consumer of a stream for which Unsupported is not nil. done runs on the controller.
// Errors: api.ErrClusterNotLeader if nothing was done, and api.ErrClusterNotAvail if the deletion may still happen.
func (st *Stream) DeleteStoppedConsumer(name string, done func(*api.Error)) {
	s, m := st.shard, st.member
	answer := func(err *api.Error) { s.config.Controller(func() { done(err) }) }
	s.Do(func() {
		d := m.data
		u := d.unserved
		if m.closed || d.stopped != m || u != nil && u.group.MayWrite() != nil {
			answer(api.ErrClusterNotLeader.Err())
			return
		}
		consumers := replica.ReadConsumers(d.asset, s.config.Env)
		i := slices.IndexFunc(consumers, func(c replica.StoredConsumer) bool { return c.Err == nil && c.Entry.Config.Name == name })
		if i < 0 {
			answer(api.ErrConsumerNotFound.Err())
			return
		}
		s.engine.DeleteConsumer(consumers[i].Asset)
		finish := func(err *api.Error) {
			if err == nil {
				d.reviewStopped()
			}
			answer(err)
		}
		if u != nil {
			u.deletions = append(u.deletions, consumerDeletion{u.group.Mark(), finish})
		} else {
			s.AfterSafe(func() { finish(nil) })
		}
	})
}

// consumerDeletion waits for the commit of a group that has no serving member.
type consumerDeletion struct {
	mark engine.Mark
	done func(*api.Error)
}
