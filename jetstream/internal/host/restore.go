package host

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"peregrine/internal/parts/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/backup"
	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/internal/call"
	"peregrine/jetstream/internal/output"
	"peregrine/jetstream/internal/port"
	"peregrine/jetstream/internal/replica"
	"peregrine/jetstream/store"
)

// Restore fills a new stream from an archive. It implements transfer.Target. Any goroutine may call
// its methods; they post work to the shard.
type Restore struct {
	stream *Stream
	entry  *replica.StreamEntry // owned by the shard until the restore has ended
	role   *output.Queue        // in a cluster: the stream's queue when the restore began
}

// NewRestore returns the target for the restore of a stream that has no store yet.
func (st *Stream) NewRestore() *Restore { return &Restore{stream: st} }

// errDemoted ends the restore of a stream whose leadership has moved.
var errDemoted = errors.New("the leader of the stream has changed")

// step runs f as a task of the stream. In a cluster, done gets errDemoted instead if the leadership ends
// before f has called it.
func (r *Restore) step(done func(error), f func(done func(error))) {
	st := r.stream
	st.Do(func() {
		m := st.member
		switch {
		case m == nil:
			f(done)
		case !m.receiving || cmp.Or(r.role, st.out) != st.out:
			done(errDemoted)
		default:
			r.role = st.out
			inTime := m.untilEnd(func() { done(errDemoted) })
			f(func(err error) {
				if inTime() {
					done(err)
				}
			})
		}
	})
}

// Create implements transfer.Target. In a cluster, the member has created the store.
func (r *Restore) Create(done func(error)) {
	st := r.stream
	r.step(done, func(done func(error)) {
		if st.member != nil {
			r.entry = st.member.entry(st.member.revision)
			done(nil)
			return
		}
		r.entry = st.newEntry()
		r.entry.Restoring = true
		st.createStore(r.entry, done)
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
			err := r.checkLevel(c)
			if err == nil {
				err = r.stream.journal.RestoreConsumer(c, r.entry.Created)
			}
			if err != nil {
				done(err)
				return
			}
		}
		done(nil)
	})
}

// checkLevel refuses a consumer that a member of the cluster could not store.
func (r *Restore) checkLevel(c *backup.Consumer) error {
	if (c.State == nil || c.State.Whole == nil) && len(c.Config.MaxAckPendingPerSubject) == 0 {
		return nil
	}
	return r.stream.shard.config.Env.Levels.Require(peers.LevelQueues, fmt.Sprintf("consumer %q", c.Config.Name))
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
		log, mark := st.shard.engine, st.shard.engine.Mark()
		r.recover(func(err error) {
			st.out.Then(func() {
				if err == nil && !st.grouped && log.Durable() < mark { // after a failure of the log, output waits only for its own turn
					err = log.Err()
				}
				if err == nil && !st.grouped && st.member != nil {
					r.afterSync(st.shard.config.Engine.Log().Committed(), done)
				} else {
					done(err)
				}
			})
		})
	})
}

// afterSync calls done when the log is on disk up to a position, in spite of a sync interval. The meta group must not
// hear of a complete stream that a power cut could make incomplete again, because nobody would end that restore.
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

// recover starts the leader of the complete stream.
func (r *Restore) recover(done func(error)) {
	st, m := r.stream, r.stream.member
	if m == nil {
		st.recover(r.entry, nil, true, done)
		return
	}
	if m.receiving = false; m.group != nil {
		m.group.ForgetIDs() // the group has not seen the ids of the archive's messages
	}
	m.recover(r.entry, true, done)
}

// Drop implements transfer.Target. In a cluster, only a tombstone deletes the stream.
func (r *Restore) Drop(done func(error)) {
	r.stream.Do(func() {
		if r.stream.member == nil {
			r.stream.delete()
		}
		done(nil)
	})
}

// Answer sends the outcome of the restore to the subject reply, which may be empty. With a refusal it
// deletes the stream first. It is for a server without a cluster.
func (r *Restore) Answer(reply []byte, refusal *api.Error) {
	st, env := r.stream, r.stream.shard.config.Env
	st.Do(func() {
		answer := &api.StreamCreateResponse{Response: api.Response{Type: call.ResponsePrefix + "stream_create_response", Error: refusal}}
		if refusal != nil {
			st.delete()
		} else if st.led() {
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
		st.out.Add(0, &port.Outgoing{Place: st.handle.Account.Place, To: reply, Payload: body})
	})
}
