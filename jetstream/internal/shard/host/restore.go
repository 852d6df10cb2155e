package host

import (
	"cmp"
	"encoding/json"
	"errors"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/backup"
	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/state/call"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/store"
)

// Restore fills a new stream from an archive. It implements transfer.Target. Any goroutine may call
// its methods; they post work to the shard.
type Restore struct {
	stream *Stream
	entry  *replica.StreamEntry // owned by the shard until the restore has ended

	// In a cluster.
	replica RestoringReplica
	epoch   Epoch // in which the restore began; 0: it has not begun
}

// NewRestore returns the target for the restore of a stream that has no store yet.
func (st *Stream) NewRestore() *Restore { return &Restore{stream: st} }

// RestoringReplica is a replica whose leadership begins with an archive.
type RestoringReplica interface {
	// Restoring reports whether the replica waits for its archive.
	Restoring() bool
	// Entry returns the entry of its stream.
	Entry() *replica.StreamEntry
	// UntilEnd calls cancel at the end of the leadership, unless inTime was called before. After cancel, inTime returns false.
	UntilEnd(cancel func()) (inTime func() bool)
	// Restored starts the leader. done is not called if the leadership ends first.
	Restored(entry *replica.StreamEntry, done func(error))
}

// NewReplicaRestore is NewRestore for a stream of a cluster.
func (st *Stream) NewReplicaRestore(r RestoringReplica) *Restore {
	return &Restore{stream: st, replica: r}
}

// errDemoted ends the restore of a stream whose leadership has moved.
var errDemoted = errors.New("the leader of the stream has changed")

// step runs f as a task of the stream. In a cluster, done gets errDemoted instead if the leadership ends
// before f has called it.
func (r *Restore) step(done func(error), f func(done func(error))) {
	r.stream.Do(func() { r.runStep(done, f) })
}

func (r *Restore) runStep(done func(error), f func(done func(error))) {
	switch epoch := r.stream.epoch; {
	case r.replica == nil:
		f(done)
	case !r.replica.Restoring() || cmp.Or(r.epoch, epoch) != epoch:
		done(errDemoted)
	default:
		r.epoch = epoch
		inTime := r.replica.UntilEnd(func() { done(errDemoted) })
		f(func(err error) {
			if inTime() {
				done(err)
			}
		})
	}
}

// Create implements transfer.Target. In a cluster, the replica has created the store.
func (r *Restore) Create(done func(error)) {
	st := r.stream
	r.step(done, func(done func(error)) {
		if r.replica != nil {
			r.entry = r.replica.Entry()
			done(nil)
			return
		}
		r.entry = st.newEntry()
		r.entry.Restoring = true
		st.CreateStore(r.entry, done)
	})
}

// Created returns the time of the stream's creation. The restore must have succeeded.
func (r *Restore) Created() time.Time { return r.entry.Created }

// NoRoom returns the error for an archive that exceeds a limit of the account or the server.
func (r *Restore) NoRoom() *api.Error {
	if r.stream.inMemory {
		return api.ErrMemoryResourcesExceeded.Err()
	}
	return api.ErrStorageResourcesExceeded.Err()
}

// AddMessages implements transfer.Target.
func (r *Restore) AddMessages(msgs []store.Message, done func(error)) {
	r.step(done, func(done func(error)) { done(r.addMessages(msgs)) })
}

func (r *Restore) addMessages(msgs []store.Message) error {
	st := r.stream
	if err := st.journal.RestoreMessages(&r.entry.Config, msgs, st.shard.leaders.Wall()); err != nil {
		return err
	}
	_, bytes := st.asset.Messages.Held()
	st.meter.Set(bytes, int64(bytes))
	if st.journal.Admit() != nil || st.meter.Admit(0) != nil {
		return r.NoRoom()
	}
	return nil
}

// AddConsumers implements transfer.Target.
func (r *Restore) AddConsumers(list []*backup.Consumer, done func(error)) {
	r.step(done, func(done func(error)) {
		for _, c := range list {
			if err := r.stream.journal.RestoreConsumer(&r.entry.Config, c, r.entry.Created); err != nil {
				done(err)
				return
			}
		}
		done(nil)
	})
}

// Complete implements transfer.Target.
func (r *Restore) Complete(archive *backup.Reader, done func(error)) {
	st := r.stream
	r.step(done, func(done func(error)) {
		st.asset.Messages.Pace(st.pace) // the limits may have to look at every subject
		if err := st.journal.CompleteRestore(r.entry, archive); err != nil {
			done(err)
			return
		}
		st.meter.Set(0, 0) // the leader measures the stream from now on
		c := &completion{restore: r, mark: st.shard.engine.Mark(), done: done}
		if r.replica != nil {
			r.replica.Restored(r.entry, c.started)
		} else {
			st.StartLeader(r.entry, nil, true, c.started)
		}
	})
}

// completion is the end of a restore: the leader starts, and then all changes become safe.
type completion struct {
	restore *Restore
	mark    engine.Mark // covers the archive in the local log
	err     error       // of the leader's start
	done    func(error)
}

func (c *completion) started(err error) {
	c.err = err
	c.restore.stream.out.Then(c.safe)
}

func (c *completion) safe() {
	st := c.restore.stream
	err := c.err
	if log := st.shard.engine; err == nil && !st.grouped && log.Durable() < c.mark {
		err = log.Err() // after a failure of the log, output waits only for its own turn
	}
	if err == nil && !st.grouped && st.replica != nil {
		c.restore.afterSync(st.shard.config.Engine.Log().Committed(), c.done)
	} else {
		c.done(err)
	}
}

// afterSync calls done when the log is fsynced up to end, even if a sync interval is configured. The meta group must not be
// told that a stream is complete while a power failure could still undo that, because nothing would finish that restore.
func (r *Restore) afterSync(end commitlog.Position, done func(error)) {
	config := r.stream.shard.config
	log := config.Engine.Log()
	if err := log.Err(); err != nil || log.Synced() >= end {
		done(err)
		return
	}
	log.Sync()
	config.Env.After(5*time.Millisecond, func() { r.stream.Do(func() { r.afterSync(end, done) }) })
}

// Drop implements transfer.Target. In a cluster, only a tombstone deletes the stream.
func (r *Restore) Drop(done func(error)) {
	r.stream.Do(func() {
		if r.replica == nil {
			r.stream.delete()
		}
		done(nil)
	})
}

// Answer sends the outcome of the restore to the subject reply, which may be empty. With a refusal it deletes the stream
// first. It is for a standalone server.
func (r *Restore) Answer(reply []byte, refusal *api.Error) {
	st := r.stream
	env := r.stream.shard.config.Env
	st.Do(func() {
		answer := &api.StreamCreateResponse{Type: call.ResponsePrefix + "stream_create_response", Error: refusal}
		if refusal != nil {
			st.delete()
		} else if st.Led() {
			answer.StreamInfo, answer.Error = st.leader.RestoredInfo()
		}
		if len(reply) == 0 {
			return
		}
		body, err := json.Marshal(answer)
		if err != nil {
			env.Log.Errorf("JetStream response to a restored stream: %v", err)
			return
		}
		st.out.Add(0, &port.Outgoing{Namespace: st.handle.Account.Namespace, To: reply, Payload: body})
	})
}
