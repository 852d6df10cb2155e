package host

import (
	"slices"
	"sync/atomic"

	"peregrine/codec"
	"peregrine/internal/base/backpressure"
	"peregrine/internal/base/machine"
	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/state/call"
	"peregrine/jetstream/internal/state/output"
	"peregrine/jetstream/internal/state/reads"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/store"
)

// Stream is a stream on its shard. It implements leader.Host.
type Stream struct {
	shard    *Shard
	handle   *directory.Stream
	inMemory bool
	grouped  bool // the stream is a group, or is becoming one; owned by the shard

	pullsPassed bool // see SetPullsPassed

	replicated atomic.Bool   // a copy of grouped for loops
	leads      atomic.Bool   // the leader takes requests; the shard writes it
	standsBy   atomic.Bool   // the replica takes part in a hand-over as the successor; the shard writes it
	fence      atomic.Uint64 // the last result of Fence; the shard writes it

	pauseState
	arrivals arrivals
	share    share

	targets backpressure.Watch // releases the publishers that wait for handle.Republisher

	// Join sets these. They are nil on a standalone server.
	replica  Replica
	overlap  Overlap
	guard    GetGuard
	numbered Numbered

	// Owned by the shard.
	asset     *engine.StreamAsset // nil until the stream has a store, then fixed
	journal   *replica.Journal
	deleted   bool
	leader    *leader.Stream // nil until the stream is served
	queries   *store.Queries // nil while the stream answers no gets
	out       *output.Queue  // of the present epoch
	epoch     Epoch
	answering *call.Call // the request that the leader serves now; may be nil
	meter     directory.Meter

	byInterestAt int64 // see TookByInterest
	awaited      int   // see Awaited
}

// NewStream returns a stream that has neither a store nor a leader yet. Any goroutine may call it.
func (s *Shard) NewStream(account *directory.Account, cfg *api.StreamConfig) *Stream {
	st := &Stream{shard: s, inMemory: cfg.Storage == api.StorageMemory, out: new(s.output.Queue(s.output.Local()))}
	st.share.taskItems = firstTaskItems
	st.handle = &directory.Stream{Account: account, Name: cfg.Name, Host: st}
	st.handle.SetConfig(cfg)
	st.meter = directory.NewMeter(st.handle, s.Index())
	return st
}

// Of returns the stream behind a handle. Any goroutine may call it.
func Of(handle *directory.Stream) *Stream { return handle.Host.(*Stream) }

// Handle returns the stream's handle. Any goroutine may call it.
func (st *Stream) Handle() *directory.Stream { return st.handle }

// Shard returns the stream's shard. Any goroutine may call it.
func (st *Stream) Shard() *Shard { return st.shard }

// Leads reports whether this server serves the stream as its leader. Any goroutine may call it.
func (st *Stream) Leads() bool { return st.leads.Load() }

// StandsBy reports whether this server is about to lead the stream, or has just begun to. Any goroutine may call it.
func (st *Stream) StandsBy() bool { return st.standsBy.Load() }

// readable reports whether the stream answers direct gets.
func (st *Stream) readable() bool {
	return st.Leads() || (st.guard != nil && st.guard.Readable() && !st.Linearizable())
}

// Led reports whether the stream has a leader on this server. In a cluster, that leader may still be
// recovering.
func (st *Stream) Led() bool { return st.leader != nil && !st.leader.Gone() }

// Attach gives the stream its store. From now on its output waits for its journal.
func (st *Stream) Attach(asset *engine.StreamAsset) {
	s := st.shard
	st.asset = asset
	st.journal = replica.NewJournal(s.config.Engine, asset, st.handle.Config(), s.output.Local())
	st.journal.AlignCompression(st.handle.Config()) // the store may have been opened with an older entry
	st.BeginEpoch(st.journal.Barrier())
	st.out.SetSafe(func() output.Mark { return output.Mark(asset.Durable()) })
}

// lead starts the leader of an attached stream.
func (st *Stream) lead(entry *replica.StreamEntry) (err error) {
	o := leader.Options{Handle: st.handle, Entry: entry, Host: st, Journal: st.journal, Output: st.out, Meter: &st.meter}
	o.Throttled = func() bool {
		s := st.shard
		full := s.engine.Full() || engine.ChunksPileUp(s.engine) || machine.NearlyFull.Load()
		return full || st.handle.Republisher.Waits() || (st.grouped && engine.EntriesPileUp(s.engine, s.Now()))
	}
	if st.replica != nil {
		st.replica.CompleteOptions(&o)
	}
	if st.leader, err = st.shard.leaders.Lead(o); err != nil {
		return err
	}
	st.shard.streams[st.asset.ID()] = st
	st.queries = &st.asset.Messages.Queries
	st.leads.Store(st.replica == nil)
	st.allowPauses()
	st.asset.ResumeExpiry()
	return nil
}

// allowPauses lets long calls of the store pause.
func (st *Stream) allowPauses() {
	st.asset.Messages.Pace(st.pace)
	st.asset.Messages.Offload(st.Offload)
}

// StartLeader serves an attached stream that has data, see leader.Stream.Recover. consumers may be nil.
func (st *Stream) StartLeader(entry *replica.StreamEntry, consumers []replica.StoredConsumer, fromArchive bool, done func(error)) {
	config := st.shard.config
	if consumers == nil {
		consumers = replica.ReadConsumers(st.asset, config.Env)
	}
	err := replica.CheckSupported(consumers) // a leader of a later version may have added a consumer
	if err == nil {
		err = st.journal.AlignLimits(&entry.Config)
	}
	if err == nil {
		err = st.lead(entry)
	}
	if err != nil {
		done(err)
		return
	}
	for _, id := range config.Health.LostConsumers(st.asset.ID()) {
		if !slices.ContainsFunc(consumers, func(c replica.StoredConsumer) bool { return c.ID == id }) {
			text, _ := config.Engine.Meta(id)
			consumers = append(consumers, replica.ReadStoredConsumer(id, nil, text))
		}
	}
	var failover *leader.Failover
	if st.replica != nil {
		failover = st.replica.Failover()
	}
	st.leader.Recover(consumers, fromArchive, failover, done)
	measureGrowth(st)
}

// Resign stops serving the stream, which stays as it is.
func (st *Stream) Resign() {
	if st.Led() {
		st.leader.Resign()
		st.unlist()
	}
}

// unlist removes the stream from its shard's map, unless a successor serves the same store.
func (st *Stream) unlist() {
	st.leads.Store(false)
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
	if st.Led() {
		st.leader.Delete()
		st.unlist()
	}
	st.meter.Set(0, 0)
	st.shard.ClearHealth(st.asset.ID())
	st.shard.engine.DeleteStream(st.asset)
}

// ClearHealth removes the errors of a stream and its consumers before their deletion.
func (s *Shard) ClearHealth(stream engine.ID) {
	for _, id := range s.config.Health.LostConsumers(stream) {
		s.config.Health.Clear(id)
	}
	s.config.Health.Clear(stream)
}

// serveCall answers a request to the API that has come from a loop.
func (st *Stream) serveCall(r *request) {
	r.call.AnswerThrough(st.out)
	switch {
	case !r.call.Prepare(st.shard.config.Health):
	case r.call.Kind.Counts && st.Leads():
		afterCounts(st, leader.UncountedOnPage(st.leader, r.call), func() { answerCall(st, r) })
	default:
		answerCall(st, r)
	}
}

// afterCounts calls f in a task of the stream, once the named consumers have counted their messages. Long counts are tasks of their own,
// so later publishes and requests may overtake f. The caller is a task of the stream.
func afterCounts(st *Stream, names []string, f func()) {
	if st.Leads() {
		names = leader.CountSome(st.leader, names)
	}
	if len(names) == 0 || !st.Leads() {
		f()
		return
	}
	st.request(task{do: func() { afterCounts(st, names, f) }})
}

func answerCall(st *Stream, r *request) {
	r.call.AnswerThrough(st.out) // an election may have replaced the queue
	switch {
	case st.Leads():
		st.answering = r.call
		st.leader.Serve(r.call, r.handler)
		st.answering = nil
		if st.Leads() && !r.call.Kind.Get { // gets have their own queue
			st.chargeEncoding(r.call.Cost())
		}
	case st.replica != nil:
		r.call.Fail(api.ErrClusterNotLeader.Err()) // nothing was done, so the request may be tried elsewhere
	default:
		r.call.NotFound(api.ErrStreamNotFound)
	}
}

// PullPrefix begins the subject of a pull request.
const PullPrefix = "$JS.API.CONSUMER.MSG.NEXT."

// noResponders is the header that clients get when a subject has no subscribers.
var noResponders = []byte("NATS/1.0 503\r\n\r\n")

// answerAbsent answers a message whose stream or consumer was deleted while the message was on its
// way. The client gets the same answer as a moment later.
func (st *Stream) answerAbsent(i *Item) {
	if !st.grouped || !st.overlap.Shares(i) {
		i.NotServed("this server does not lead the stream")
	}
	subject, reply, _, _ := i.Parts()
	header := noResponders
	switch {
	case i.Kind == ItemPublish && st.handle.Config().NoAck:
		return // the publisher awaits the answer of another receiver
	case (i.Kind == ItemPublish || i.Kind == ItemAck) && st.grouped && !st.Leads() && st.replica.Exists():
		return // the next leader may have this message, too
	case i.isPull() && st.pullsPassed:
		return
	case i.isPull() && st.grouped && !st.Leads() && !st.replica.Closed():
		header = []byte(api.StatusLeadershipChange)
	case i.Kind == ItemAbsent:
		header = codec.AppendNoResponders(nil, subject)
	}
	if len(reply) > 0 {
		st.out.Add(i.StatusLoop(), &port.Outgoing{Namespace: st.handle.Account.Namespace, To: reply, Header: header})
	}
}

// Receiver implements leader.Host.
func (st *Stream) Receiver(src *leader.Source) port.Receiver {
	return st.shard.config.SourceReceiver(st, src)
}

// Read implements leader.Host. A compaction may move a message before it is read; Read then reads
// the message in its new place. A job without Failure also waits for messages that are unavailable.
func (st *Stream) Read(j reads.Job) { st.read(j, st.doUrgently) }

// read is Read with a function that posts the result as a task of the stream.
func (st *Stream) read(j reads.Job, post func(func())) {
	if j.Failure == nil {
		r := &retriedRead{stream: st, epoch: st.epoch, views: j.Views, done: j.Done, abandoned: j.Abandoned}
		j.Failure = &r.failure
		j.Done = r.finish
	}
	views := j.Views
	done := j.Done
	epoch := st.epoch
	failure := j.Failure
	keep := j.Keep
	j.Done = func(msgs []store.Message) {
		post(func() {
			st.asset.Measure() // finding the messages may have loaded columns
			if st.epoch == epoch && st.stores() {
				keep.Each(st.asset.Keep)
				r := reread{stream: st, views: views, msgs: msgs, failure: failure, since: st.shard.leaders.Now(), done: done}
				r.run()
			} else {
				done(msgs)
			}
		})
	}
	st.shard.reads.add(st.shard, j)
}

// stores reports whether the stream still uses its store.
func (st *Stream) stores() bool { return st.Led() || (st.replica != nil && st.replica.Follows()) }
