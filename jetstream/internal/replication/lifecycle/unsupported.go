package lifecycle

import (
	"errors"
	"slices"

	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/state/replica"
)

// A consumer of a later version stops the replica of its stream, because this version cannot tell which messages it needs.
// The group keeps replicating, see unserved. The replica is opened again when the last such consumer is deleted.
//
//	start finds the consumer ──────────────────┐
//	follower ─ Lead ─▶ finds it ─▶ opens again ─┴─▶ stopped ─ the consumer is deleted ─▶ opens again

// Unsupported describes a stream of a cluster whose data has a consumer that this version cannot serve. It returns nil
// for other streams. The result is immutable. Any goroutine may call Unsupported.
func Unsupported(st *host.Stream) *replica.Stored {
	if r := replicaOf(st); r != nil {
		return r.unsupported.Load()
	}
	return nil
}

// stopsAtOpening stops the replica if its data has a consumer of a later version.
func (r *Replica) stopsAtOpening() bool {
	d := r.data
	if d.stored == nil || d.stored.Consumers == nil {
		return false
	}
	if g := d.asset.Group(); g != nil && (g.Err() != nil || g.Spec().Replica != r.self.Replica) { // a new replica replaces it
		d.stored = nil
		return false
	}
	if !r.surveyConsumers() {
		return false
	}
	d.stopped = r
	r.fail(errors.New(d.stored.Offline), api.ErrStreamOfflineReason.With(d.stored.Offline))
	return true
}

// surveyConsumers reads the consumers again, and reports whether one of them stops the replica.
func (r *Replica) surveyConsumers() bool {
	d := r.data
	found := *d.stored // other goroutines may have the old one
	found.Survey(r.shard.Env())
	found.TakeConsumers()
	d.stored = &found
	if found.Offline == "" {
		return false
	}
	r.unsupported.Store(&found)
	r.reportToController(func() { r.cluster.config.Stopped(r.handle.wanted.ID, found.Offline) })
	return true
}

// reviewStopped runs after the consumers of a stream without a serving replica have changed.
func (d *streamData) reviewStopped() {
	if r := d.stopped; r != nil && !r.Closed() && !r.surveyConsumers() {
		d.stopped = nil
		r.reportToController(r.handle.reopen)
	}
}

// stopForConsumer stops a replica that has been elected, and has found a consumer of a later version.
func (r *Replica) stopForConsumer() {
	asset := r.data.asset
	r.data.stored = &replica.Stored{Shard: r.shard.Index(), ID: asset.ID(), Asset: asset, Entry: r.entry(r.revision),
		Consumers: map[string]string{}}
	r.reportToController(r.handle.reopen)
}

// DeleteStoppedConsumer deletes a consumer of a stream for which Unsupported is not nil. done runs on the controller.
// Errors: api.ErrClusterNotLeader if nothing was done, and api.ErrClusterNotAvail if the deletion may still happen.
func DeleteStoppedConsumer(st *host.Stream, name string, done func(*api.Error)) {
	r := replicaOf(st)
	s := r.shard
	answer := func(err *api.Error) { s.toController(func() { done(err) }) }
	s.Do(func() {
		d := r.data
		u := d.unserved
		if r.Closed() || d.stopped != r || (u != nil && u.group.MayWrite() != nil) {
			answer(api.ErrClusterNotLeader.Err())
			return
		}
		consumers := replica.ReadConsumers(d.asset, s.Env())
		i := slices.IndexFunc(consumers, func(c replica.StoredConsumer) bool { return c.Err == nil && c.Entry.Config.Name == name })
		if i < 0 {
			answer(api.ErrConsumerNotFound.Err())
			return
		}
		s.Engine().DeleteConsumer(consumers[i].Asset)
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

// consumerDeletion waits for the commit of a group that has no serving replica.
type consumerDeletion struct {
	mark engine.Mark
	done func(*api.Error)
}
