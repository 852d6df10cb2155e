package host

import (
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"peregrine/internal/base/memory"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/base/timers"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/state/output"
	"peregrine/jetstream/internal/state/reads"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/internal/transport/admission"
	"peregrine/jetstream/origin"
	"peregrine/jetstream/store"
	"peregrine/jetstream/stream"
)

// Config has the parts of a server that all shards use. It is immutable.
type Config struct {
	leader.Shared
	Engine *engine.Engine
	// Controller runs f on the controller. Any goroutine may call it, like the next functions.
	Controller func(f func())
	// Read runs a job on another goroutine.
	Read func(reads.Job)
	// Keys returns the keys of a stream's files.
	Keys func(account, stream string) []store.Key
	// SourceReceiver returns a receiver that passes the messages for a source to its stream.
	SourceReceiver func(*Stream, *leader.Source) port.Receiver
	// BufferedBytes and BufferedMsgs bound the inbox. Without BufferedBytes, the budget decides.
	BufferedBytes, BufferedMsgs int64
	// Announcer tells other servers about full streams. It is nil on a single server.
	Announcer *admission.Announcer
	// Busy reports whether the server lacks processor time at present. It is nil on a single server.
	Busy func() bool
	// LogDamaged is the time of the start, if that has found damage in the log of a cluster's member.
	LogDamaged time.Time
}

// Shard is the application on one shard of the engine.
type Shard struct {
	config *Config
	engine *engine.Shard
	inbox  inbox
	load   load

	checkOwner func() // see SetOwnerCheck

	// Owned by the shard.
	output   *output.Set
	queue    output.Queue // for work that belongs to no served stream
	leaders  *leader.Set
	streams  map[engine.ID]*Stream // with a leader
	schedule schedule
	gets     gets
	pauses   pauses
	reads    readQueue
	scratch  output.Scratch
	timing   timing

	storedByLoops int // messages since publishNow has last woken the shard

	// In a cluster.
	hasReplicas bool
	timers      timers.Heap // of replicas
	fullLog     fullLog
}

// New returns the application for a shard of the engine.
func New(config *Config, e *engine.Shard) *Shard {
	s := &Shard{config: config, engine: e, streams: map[engine.ID]*Stream{}, timers: timers.NewHeap(config.Env.Log)}
	s.gets.reading.Attach(config.Budget.Pool(memory.Deliveries))
	s.inbox.bytes.Attach(config.Budget.Pool(memory.Publishes))
	s.inbox.backlogs.Attach(config.Budget.Pool(memory.Publishes))
	s.inbox.getsOf = make([]atomic.Int32, config.Env.Core.Loops())
	s.output = output.NewSet(config.Env.Core, config.Budget, replica.Log{Shard: e}, e.Ring)
	s.queue = s.output.Queue(s.output.Local())
	s.leaders = leader.NewSet(config.Shared, s.output)
	s.startTiming()
	return s
}

// Index returns the shard's number, from 0. Any goroutine may call it.
func (s *Shard) Index() int { return s.engine.Index() }

// Resources returns the resources of the shard's leaders.
func (s *Shard) Resources() leader.Resources { return s.leaders.Resources() }

// AfterSafe runs f when all changes so far in the shard's log are safe.
func (s *Shard) AfterSafe(f func()) { s.queue.Then(f) }

// AfterSync is AfterSafe for changes that other servers rely on. They must survive a power cut, even with a sync interval.
func (s *Shard) AfterSync(f func()) { s.AfterSafe(func() { s.engine.AfterSync(f) }) }

// Turn implements engine.App.
func (s *Shard) Turn(now int64) (more bool) {
	s.leaders.BeginTurn(now)
	s.followClock()
	if s.load.due(now) {
		s.load.measure(now, s.engine.TurnTimes().Busy)
	}
	s.sampleBusy(now)
	funcs := s.collect()
	s.scheduleWaiting()
	q := &s.schedule
	q.beginTurn(now)
	if q.waiting() > 0 { // no message gets a time before its arrival
		q.beginTurn(max(now, s.config.Env.Now()))
		s.leaders.SetNow(q.now)
	}
	more = s.timers.Fire(now, nil)
	for _, f := range funcs {
		f()
	}
	if len(funcs) > 0 && q.waiting() > 0 { // the streams get their time in any case
		q.beginTurn(s.config.Env.Now())
	}
	s.serveStreams()
	more = s.serveGets() || more
	waiting := q.fresh.Len()
	q.commonBegan = 0
	more = s.leaders.FireTimers(s.commonSliceEnds) || more
	if q.fresh.Len() > waiting {
		s.serveStreams()
	}
	s.pauses.prune()
	s.scheduleWaiting()
	q.busyFirst = q.busy.Len() > 0 && !q.servedBusy
	q.servedBusy = false
	more = more || q.waiting() > 0 || s.inbox.deferred != nil
	s.endTurn()
	if more && (s.quietWaits() || q.now-q.began >= turnTime) {
		s.engine.Ring() // after a result of true, the engine might run the next turn within this step
		return false
	}
	return more
}

// endTurn stores and sends the results of a turn.
func (s *Shard) endTurn() {
	s.leaders.EndTurn()
	s.output.Seal()
	s.scheduleWake()
}

// scheduleWake makes the engine call Turn when the next timer is due.
func (s *Shard) scheduleWake() {
	if at, ok := s.leaders.NextWake(); ok {
		s.engine.Wake(at)
	}
	if at, ok := s.timers.Next(); ok {
		s.engine.Wake(at)
	}
}

// serve passes an item to the leader of its stream.
func (st *Stream) serve(i *Item) {
	subject, reply, header, payload := i.Parts()
	switch {
	case i.Kind == ItemNumbered:
		st.numbered.Serve(i.takeRecord())
	case st.overlap != nil && st.overlap.Intercept(i):
	case i.Kind == ItemCall:
		st.serveCall(i.request)
	case i.Kind == ItemSource:
		i.source.Receive(&origin.Message{Subject: subject, Reply: reply, Header: header, Payload: payload})
	case i.Kind == ItemDirect && !i.Declined && st.readable():
		st.serveDirect(i)
	case i.Kind == ItemDirect && st.guard != nil && st.guard.PassOn(i):
	case !st.Leads() || i.Kind == ItemAbsent || i.Kind == ItemDirect:
		st.answerAbsent(i)
	case i.Kind == ItemPublish:
		m := stream.Message{Subject: subject, Reply: reply, Header: header, Payload: payload, Trial: i.trial, FromClient: i.Own}
		ack := st.leader.Publish(&m, int(i.Loop), i.Traced)
		if len(reply) > 0 {
			Awaited(st)
		}
		if i.share != nil {
			settleWhenSafe(st, i.share, &m, &ack)
		}
	case i.Consumer == nil: // see AddEarlyAck
		if i.Consumer = st.handle.Consumer(header); i.Consumer == nil || !i.Consumer.Takes(payload) {
			st.answerAbsent(i)
			return
		}
		fallthrough
	default:
		switch c := leader.ConsumerOf(i.Consumer); {
		case c == nil:
			st.answerAbsent(i)
		case i.Kind == ItemAck:
			c.Ack(readAcked(subject), string(reply), int(i.Loop), payload)
		case i.Kind == ItemPull:
			c.Pull(string(reply), int(i.Loop), header, payload)
		default:
			c.FlowControl(string(subject), header)
		}
	}
}

// Durable implements engine.App.
func (s *Shard) Durable(engine.Mark) { s.output.Local().Release() }

// Awaited lets the log delay records that no output waits for.
func (s *Shard) Awaited() engine.Mark { return engine.Mark(s.output.Local().Needed()) }

// TakeCallers lets the log gather the clients that wait for their answers.
func (s *Shard) TakeCallers() int { return s.output.Local().TakeCallers() }

// Failed implements engine.App.
func (s *Shard) Failed(st *engine.StreamAsset, c *engine.ConsumerAsset, err error) {
	switch {
	case c != nil:
		s.config.Health.Stopped(c.ID(), err)
	case st != nil:
		s.config.Health.Stopped(st.ID(), err)
	default:
		s.output.Local().Fail()
		s.config.Health.Fail(err)
		for _, st := range s.LedStreams() {
			if !st.grouped && st.asset.Messages.HidesUnsynced() {
				s.Lost(st.asset.ID()) // its consumers may have looked these messages up
			}
		}
	}
}

// Serves reports whether a stream has a leader. The engine removes no expired message before that.
func (s *Shard) Serves(asset *engine.StreamAsset) bool { return s.streams[asset.ID()] != nil }

// Expired implements engine.App. It runs no task, so that markers are logged with the removals.
func (s *Shard) Expired(asset *engine.StreamAsset, now int64) {
	if st := s.streams[asset.ID()]; st != nil {
		s.leaders.SetNow(now)
		st.leader.Expired()
		if st.grouped { // the next turn may not be allowed to write
			s.leaders.CommitConsumers()
		}
		s.engine.Ring() // the turn of this step has ended, and consumers may have work now
	}
}

// Lost is called by the engine when a stream without replicas has given up damaged messages.
func (s *Shard) Lost(id engine.ID) {
	if st := s.streams[id]; st != nil {
		st.Do(func() {
			if st.Led() {
				leader.MessagesLost(st.leader)
			}
		})
	}
}

// LedStreams returns the streams with a leader, ordered by id.
func (s *Shard) LedStreams() (list []*Stream) {
	for _, id := range slices.Sorted(maps.Keys(s.streams)) {
		list = append(list, s.streams[id])
	}
	return list
}
