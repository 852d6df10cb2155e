package host

import (
	"slices"
	"sync/atomic"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/state/call"
	"peregrine/jetstream/internal/state/replica"
)

// The controller calls the functions in this file. Each of them posts work to a shard and returns.
// Their callbacks run on the controller, and only when the change is safe.

// reply runs done on the controller, when the stream's changes so far are safe.
func (st *Stream) reply(done func()) { st.out.Then(func() { st.shard.config.Controller(done) }) }

// Create creates and serves a new stream.
func (st *Stream) Create(done func(created time.Time, err error)) {
	st.Do(func() {
		entry := st.newEntry()
		st.CreateStore(entry, func(err error) {
			if err == nil {
				err = st.lead(entry)
			}
			if err == nil {
				err = st.leader.StartSources()
			}
			if err != nil {
				st.shard.config.Controller(func() { done(time.Time{}, err) })
				return
			}
			st.reply(func() { done(entry.Created, nil) })
		})
	})
}

// newEntry returns the entry of a stream that is created now.
func (st *Stream) newEntry() *replica.StreamEntry {
	return &replica.StreamEntry{Account: st.handle.Account.Name, Created: time.Unix(0, st.shard.leaders.Wall()).UTC(),
		Config: *st.handle.Config()}
}

// CreateStore creates and attaches an empty store. done runs on the shard.
func (st *Stream) CreateStore(entry *replica.StreamEntry, done func(error)) {
	keys := st.shard.config.Keys(entry.Account, entry.Config.Name)
	replica.Create(st.shard.engine, entry, keys, func(asset *engine.StreamAsset, err error) {
		if err == nil {
			st.Attach(asset)
		}
		done(err)
	})
}

// Recovered describes a stream that is served again.
type Recovered struct {
	Messages  uint64
	Consumers []*api.ConsumerConfig
}

// Recover serves a stored stream.
func (st *Stream) Recover(stored *replica.Stored, done func(Recovered, error)) {
	asset, entry, consumers := stored.Asset, stored.Entry, stored.TakeConsumers()
	st.shard.Do(func() {
		st.Attach(asset)
		st.StartLeader(entry, consumers, false, func(err error) {
			var r Recovered
			if err != nil {
				st.Resign()
			} else {
				st.shard.Do(stored.DropFiles)
				r.Messages, _ = asset.Messages.Held()
				r.Consumers = st.leader.ConsumerConfigs()
			}
			st.shard.config.Controller(func() { done(r, err) })
		})
	})
}

// Configure applies a configuration that has been validated.
func (st *Stream) Configure(cfg *api.StreamConfig, done func(error)) {
	st.Do(func() {
		st.leader.Configure(cfg, 0, func(err error) {
			if err != nil {
				st.shard.config.Controller(func() { done(err) })
				return
			}
			st.reply(func() { done(nil) })
		})
	})
}

// Delete deletes the stream with its data.
func (st *Stream) Delete(done func()) {
	st.Do(func() {
		st.delete()
		st.reply(done)
	})
}

// Suspend stops serving the stream, and returns what a later Recover needs. entry describes the
// stream as it is now.
func (st *Stream) Suspend(entry *replica.StreamEntry) *replica.Stored {
	st.shard.Do(st.Resign) // not as a task, which a later Recover could overtake
	return &replica.Stored{Shard: st.shard.Index(), ID: st.asset.ID(), Asset: st.asset, Entry: entry}
}

// Answer passes a prepared call to the leader. The shard owns the call from now on.
func (st *Stream) Answer(c *call.Call, h leader.Handler) {
	st.request(task{do: func() { st.passToLeader(c, h) }})
}

// PutConsumer creates or changes a consumer as the controller has decided, and answers the call.
// dequeued runs on the controller, after the reports of earlier changes and before the report of this one.
func (st *Stream) PutConsumer(c *call.Call, d api.ConsumerDecision, dequeued func()) {
	st.request(task{do: func() {
		st.shard.config.Controller(dequeued)
		st.passToLeader(c, leader.PutConsumer(d))
	}})
}

func (st *Stream) passToLeader(c *call.Call, h leader.Handler) {
	c.AnswerThrough(st.out)
	if st.Leads() {
		st.leader.Serve(c, h)
	} else if st.replica != nil {
		c.Fail(api.ErrClusterNotLeader.Err())
	} else {
		c.Fail(api.ErrStreamNotFound.Err())
	}
}

// Linked reports a new link to another server, which may have the stream's origins.
func (st *Stream) Linked() {
	st.Do(func() {
		if st.Led() {
			st.leader.Linked()
		}
	})
}

// DeleteStored deletes a stream that is not served.
func (s *Shard) DeleteStored(stored *replica.Stored, done func()) {
	id := stored.ID
	asset := stored.Asset
	s.Do(func() {
		stored.DropFiles()
		if asset != nil {
			s.engine.DeleteStream(asset)
		} else {
			s.engine.Forget(id)
		}
		s.AfterSafe(func() { s.config.Controller(done) })
	})
}

// DeleteStoredConsumer deletes a consumer of a stream that is not served. done receives the new
// description of the stream.
func (s *Shard) DeleteStoredConsumer(stored *replica.Stored, name string, done func(*replica.Stored)) {
	after := *stored
	s.Do(func() {
		for _, c := range replica.ReadConsumers(after.Asset, s.config.Env) {
			if c.Err == nil && c.Entry.Config.Name == name {
				s.engine.DeleteConsumer(c.Asset)
			}
		}
		after.Survey(s.config.Env)
		s.AfterSafe(func() { s.config.Controller(func() { done(&after) }) })
	})
}

// EndPulls answers the waiting pull requests of all streams, because the server stops. Any goroutine
// may call it. done runs on the shard when the loops have the answers. A paused stream does not
// delay done.
func (s *Shard) EndPulls(done func()) {
	s.Post(func() {
		for _, st := range s.LedStreams() {
			st.perform(task{do: st.leader.EndPulls})
		}
		s.AfterSafe(done)
	})
}

// Gather calls ask with the leader of each stream, on its shard. done receives the results in the order of streams, without
// waiting for the log. The result for a stream that was deleted meanwhile is the zero value.
func Gather[T any](streams []*Stream, ask func(*leader.Stream) T, done func([]T)) {
	GatherStreams(streams, false, func(st *Stream) (result T) {
		if st.Leads() {
			result = ask(st.leader)
		}
		return result
	}, done)
}

// GatherStreams calls ask as a task of each stream. With counts, ask describes the consumers, so those count their messages first.
func GatherStreams[T any](streams []*Stream, counts bool, ask func(*Stream) T, done func([]T)) {
	results := make([]T, len(streams))
	if len(streams) == 0 {
		done(results)
		return
	}
	var shards []*Shard
	for _, st := range streams {
		if !slices.Contains(shards, st.shard) {
			shards = append(shards, st.shard)
		}
	}
	left := new(atomic.Int64)
	left.Store(int64(len(streams)))
	for _, s := range shards {
		visitStreams(s, streams, 0, counts, func(i int) {
			results[i] = ask(streams[i])
			if left.Add(-1) == 0 {
				s.config.Controller(func() { done(results) })
			}
		})
	}
}

// visitStreams calls visit as a task of each stream of s, from the index from on. Each turn looks at all streams with a backlog, so
// only TurnItems streams get their tasks at a time.
func visitStreams(s *Shard, streams []*Stream, from int, counts bool, visit func(i int)) {
	s.Post(func() {
		var piece []int
		next := from
		for ; next < len(streams) && len(piece) < TurnItems; next++ {
			if streams[next].shard == s {
				piece = append(piece, next)
			}
		}
		left := len(piece)
		for _, i := range piece {
			st := streams[i]
			st.submitFairly(task{do: func() {
				var names []string
				if counts && st.Leads() {
					names = leader.Uncounted(st.leader)
				}
				afterCounts(st, names, func() {
					visit(i)
					left--
					if left == 0 && next < len(streams) {
						visitStreams(s, streams, next, counts, visit)
					}
				})
			}})
		}
	})
}
