package host

import (
	"slices"
	"sync/atomic"

	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/directory"
	"peregrine/jetstream/internal/leader"
	"peregrine/jetstream/internal/output"
	"peregrine/jetstream/internal/port"
	"peregrine/jetstream/internal/reads"
	"peregrine/jetstream/internal/replica"
	"peregrine/jetstream/store"
)

// Stream is a stream on its shard. It implements leader.Host.
type Stream struct {
	shard    *Shard
	handle   *directory.Stream
	inMemory bool
	backlog  atomic.Int64 // bytes of pause.backlog; the shard writes it, loops read it

	// Owned by the shard.
	asset   *engine.StreamAsset // nil until the stream has a store, then fixed
	journal *replica.Journal
	deleted bool
	leader  *leader.Stream // nil until the stream is served
	out     output.Queue
	meter   directory.Meter
	pause   pauseState
}

// NewStream returns a stream that has neither a store nor a leader yet. Any goroutine may call it.
func (s *Shard) NewStream(account *directory.Account, cfg *api.StreamConfig) *Stream {
	st := &Stream{shard: s, inMemory: cfg.Storage == api.StorageMemory, out: s.output.Queue(s.output.Local())}
	st.handle = &directory.Stream{Account: account, Name: cfg.Name, Host: st}
	st.handle.SetConfig(cfg)
	st.meter = directory.NewMeter(st.handle)
	return st
}

// Of returns the stream behind a handle. Any goroutine may call it.
func Of(handle *directory.Stream) *Stream { return handle.Host.(*Stream) }

// Handle returns the stream's handle. Any goroutine may call it.
func (st *Stream) Handle() *directory.Stream { return st.handle }

// Shard returns the stream's shard. Any goroutine may call it.
func (st *Stream) Shard() *Shard { return st.shard }

// led reports whether the stream is served.
func (st *Stream) led() bool { return st.leader != nil && !st.leader.Gone() }

// attach gives the stream its store. From now on its output waits for its journal.
func (st *Stream) attach(asset *engine.StreamAsset) {
	s := st.shard
	st.asset = asset
	st.journal = replica.NewJournal(s.config.Engine, asset, st.handle.Config(), s.output.Local())
	st.out = s.output.Queue(st.journal.Lane())
}

// lead starts the leader of an attached stream.
func (st *Stream) lead(entry *replica.StreamEntry) (err error) {
	st.leader, err = st.shard.leaders.Lead(leader.Options{
		Handle: st.handle, Entry: entry, Host: st, Journal: st.journal, Output: &st.out, Meter: &st.meter,
	})
	if err != nil {
		return err
	}
	st.shard.streams[st.asset.ID()] = st
	st.asset.Messages.Pace(st.pace)
	st.asset.Messages.Offload(st.Offload)
	return nil
}

// recover serves an attached stream that has data, see leader.Stream.Recover. consumers may be nil.
func (st *Stream) recover(entry *replica.StreamEntry, consumers []replica.StoredConsumer, fromArchive bool, done func(error)) {
	config := st.shard.config
	err := st.journal.UpgradeLimits(&entry.Config)
	if err == nil {
		err = st.lead(entry)
	}
	if err != nil {
		done(err)
		return
	}
	if consumers == nil {
		consumers = replica.ReadConsumers(st.asset, config.Env)
	}
	for _, id := range config.Health.LostConsumers(st.asset.ID()) {
		if !slices.ContainsFunc(consumers, func(c replica.StoredConsumer) bool { return c.ID == id }) {
			text, _ := config.Engine.Meta(id)
			consumers = append(consumers, replica.ReadStoredConsumer(id, nil, text))
		}
	}
	st.leader.Recover(consumers, fromArchive, done)
}

// resign stops serving the stream, which stays as it is.
func (st *Stream) resign() {
	if st.led() {
		st.leader.Resign()
		st.unlist()
	}
}

// unlist removes the stream from its shard's map, unless a successor serves the same store.
func (st *Stream) unlist() {
	if id := st.asset.ID(); st.shard.streams[id] == st {
		delete(st.shard.streams, id)
	}
}

// delete ends the leader, if there is one, and deletes the store with its consumers.
func (st *Stream) delete() {
	if st.asset == nil || st.deleted {
		return
	}
	st.deleted = true
	if st.led() {
		st.leader.Delete()
		st.unlist()
	}
	st.meter.Set(0, 0)
	health := st.shard.config.Health
	for _, id := range health.LostConsumers(st.asset.ID()) {
		health.Clear(id)
	}
	health.Clear(st.asset.ID())
	st.shard.engine.DeleteStream(st.asset)
}

// serveCall answers a request to the API that has come from a loop.
func (st *Stream) serveCall(r *request) {
	r.call.AnswerThrough(&st.out)
	switch {
	case !r.call.Prepare(st.shard.config.Health):
	case st.led():
		st.leader.Serve(r.call, r.handler)
	default:
		r.call.NotFound(api.ErrStreamNotFound)
	}
}

// noResponders is the header that clients get when nobody is behind a subject.
var noResponders = []byte("NATS/1.0 503\r\n\r\n")

// answerAbsent answers a message whose stream or consumer was deleted while the message was on its
// way. The client gets the same answer as a moment later.
func (st *Stream) answerAbsent(i *item) {
	if _, reply, _, _ := i.parts(); len(reply) > 0 {
		st.out.Add(int(i.loop), &port.Outgoing{Place: st.handle.Account.Place, To: reply, Header: noResponders})
	}
}

// Receiver implements leader.Host.
func (st *Stream) Receiver(src *leader.Source) port.Receiver {
	return st.shard.config.SourceReceiver(st, src)
}

// Read implements leader.Host. A compaction may move a message before it is read; Read then reads
// the message in its new place.
func (st *Stream) Read(j reads.Job) {
	views, done := j.Views, j.Done
	j.Done = func(msgs []store.Message) {
		st.Do(func() {
			st.asset.Measure() // finding the messages may have loaded columns
			st.readMoved(views, msgs, done)
		})
	}
	st.shard.config.Read(j)
}

// readMoved reads those of msgs again that are missing because they have moved, and then calls done.
func (st *Stream) readMoved(views []store.View, msgs []store.Message, done func([]store.Message)) {
	var moved []store.View
	var at []int
	for i := range msgs {
		if msgs[i].Seq != 0 || !st.led() {
			continue
		}
		if v, err := st.asset.Messages.View(views[i].Seq()); err == nil && v.Moved(&views[i]) {
			moved, at = append(moved, v), append(at, i)
		}
	}
	if len(moved) == 0 {
		done(msgs)
		return
	}
	st.Read(reads.Job{Views: moved, Done: func(again []store.Message) {
		for k, i := range at {
			msgs[i] = again[k]
		}
		done(msgs)
	}})
}
