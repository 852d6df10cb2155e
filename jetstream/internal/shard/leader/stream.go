package leader

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/consumer"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/fifo"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/base/timers"
	"peregrine/jetstream/internal/state/health"
	"peregrine/jetstream/internal/state/output"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/stream"
)

// Stream is a stream that this server leads.
type Stream struct {
	set      *Set
	env      *port.Env
	handle   *directory.Stream
	host     Host
	journal  Journal
	out      *output.Queue
	meter    *directory.Meter
	cluster  Cluster  // nil on a standalone server
	activity Activity // nil for an unreplicated stream

	rules   *stream.Stream
	created time.Time
	id      uint64 // of the assignment
	offset  int64  // of the wall time for its timeouts, see FollowClock
	loop    int    // delivers the output that must stay in stream order
	gone    bool
	timer   timers.Timer
	ackHead string   // beginning of the stream's acknowledgements; empty until the first one
	quiet   int64    // refused messages are not logged before this time
	refusal *refusal // nil: no message has been refused for lack of room

	lagsUntil       int64 // until this steady time, a consumer counts as far behind the publishers
	warnedOfPending bool  // the log has said that the consumers have too many pending messages

	recovering       bool        // it may have expired messages, so its consumers do not deliver
	awaitingRecovery []*Consumer // these have work meanwhile
	overdue          bool        // finishExpiry needs further batches, which the engine may remove instead

	ready fifo.Queue[*Consumer] // may have messages to deliver

	consumers     map[string]*Consumer
	pushConsumers int // those among them with a deliver subject
	lost          []*lostConsumer
	size          stateSize // of all consumers
	memory        stateMemory
	common        *consumer.Config // settings of the newest consumer
	configs       *api.StreamSet   // in a cluster: for the rules; nil until they are needed
	visible       []*Consumer      // those that clients can see, ordered by name; nil after a change
	told          map[string]bool  // during Demote: the subjects that have got a status

	origins  *origins  // nil for a stream that has never had a mirror or source
	savedIDs *savedIDs // nil for a stream that has never had any

	removedDeadLetters removedDeadLetters
	trail              trail
}

// Options are the parts of a stream that exist without a leader.
type Options struct {
	Throttled func() bool // reports whether the stream's publishers, and so its schedules, have to wait

	Handle   *directory.Stream
	Entry    *replica.StreamEntry
	Host     Host
	Journal  Journal
	Output   *output.Queue
	Meter    *directory.Meter
	Cluster  Cluster         // nil on a standalone server
	IDs      stream.IDKeeper // nil for an unreplicated stream, like the next field
	Activity Activity
}

// Lead begins to lead a stream. The caller then calls StartSources for a new stream, or Recover for a stream that has data.
func (s *Set) Lead(o Options) (*Stream, error) {
	st := &Stream{
		set: s, env: s.shared.Env, handle: o.Handle, host: o.Host, journal: o.Journal, out: o.Output, meter: o.Meter,
		cluster: o.Cluster, activity: o.Activity, created: o.Entry.Created, id: o.Entry.ID, consumers: map[string]*Consumer{},
	}
	st.timer = timers.New(st)
	st.offset = s.offset
	st.removedDeadLetters.s = st
	st.loop = st.env.LoopOf(o.Handle.Name)
	var tellsSender func([]byte) bool
	if p, ok := o.Handle.Account.Namespace.(port.SenderNamespace); ok {
		tellsSender = p.TellsSender
	}
	batches := s.shared.Batches
	batches.Account = &o.Handle.Account.Memory
	var saver stream.IDSaver
	if o.Activity == nil && o.Entry.Config.Storage != api.StorageMemory {
		saver = idSaver{st}
	}
	var err error
	st.rules, err = stream.New(stream.Options{
		Config: &o.Entry.Config, Messages: &o.Journal.Messages().Writer, Room: st.admit, Random: st.env.RandomBelow,
		Batches: batches, MaxPayload: st.env.MaxPayload, IDs: o.IDs, TellsSender: tellsSender,
		Dropped: st.removedDeadLetters.dropped, Throttled: o.Throttled, Saver: saver,
		Mixed:    func() bool { return !st.env.Levels.AllHave(peers.LevelVersion05) },
		Identity: fmt.Sprint(st.env.Domain, " ", o.Handle.Account.Name, " ", o.Handle.Name, " ", o.Entry.Created.UnixNano()),
		Pushes:   func() bool { return st.pushConsumers > 0 }, Consumer: st.consumerConfig,
	}, s.now)
	if err != nil {
		return nil, err
	}
	st.afterChange()
	return st, nil
}

// Replicate keeps a leader running after its stream has become a group. It takes the parts of o that belong to a group. The
// caller has given the stream's output the barrier of the new journal.
func (s *Stream) Replicate(o Options) {
	s.journal = o.Journal
	s.activity = o.Activity
	s.rules.Replicate(o.IDs)
}

// Gone reports whether the stream was deleted or has resigned.
func (s *Stream) Gone() bool { return s.gone }

// NextTick returns the time at which the stream has work of its own, such as a schedule.
func (s *Stream) NextTick() int64 { return s.rules.NextTick() }

// admit implements stream.Options.Room. A change that frees as much as it stores passes all limits. If memory is exhausted, the change
// has to free twice as much, because removed messages keep their memory until most of their block is unused.
func (s *Stream) admit(bytes, freed uint64) *api.Error {
	if err := s.journal.Admit(); err != nil {
		return err
	}
	if s.cluster != nil && s.cluster.Ending() {
		return errEnding
	}
	if s.set.shared.scarce() && s.rules != nil {
		if err := s.refuseGrowth(s.addedKinds()); err != nil {
			return err
		}
	}
	if freed >= 2*bytes || (freed >= bytes && !s.meter.OutOfMemory()) {
		return nil
	}
	bytes -= min(freed, bytes)
	err := s.meter.Admit(bytes)
	if err != nil && s.rules != nil && s.rules.Decider().ReplacesMQTTState() {
		return s.meter.AdmitWithin(bytes, mqttReserve)
	}
	if err != nil && s.rules != nil && s.rules.Decider().MovesMQTTEntry() { // the other half remains for the state
		return s.meter.AdmitWithin(bytes, mqttReserve/2)
	}
	return err
}

// errEnding refuses a message that no backup would get. Sources, schedules and markers try again after this code.
var errEnding = func() *api.Error {
	err := *api.ErrInsufficientResources.Err()
	err.Description += ": a server that the stream needs is shutting down"
	return &err
}()

// mqttReserve is the number of bytes by which the state of MQTT sessions may exceed a limit. A session has to write before it
// can take the messages that fill the store. One atomic batch of messages exceeds the server's limit by less.
const mqttReserve = 16 << 20

// afterChange updates everything outside the rules that depends on their last operation.
func (s *Stream) afterChange() {
	s.sendEffects()
	if !s.gone {
		s.measure()
		s.set.timers.Arm(&s.timer, s.rules.NextTick(), s.set.now)
		if s.origins != nil {
			s.origins.afterChange()
		}
	}
}

// measure updates the usage of the account and of the memory.
func (s *Stream) measure() {
	s.memory.update(s)
	msgs := s.rules.Messages()
	count, bytes := msgs.Held()
	s.meter.SetMessages(count)
	if bytes == s.meter.Used() {
		return
	}
	var resident int64
	if bytes > 0 && s.inMemory() {
		resident = msgs.Resident()
	}
	s.meter.Set(bytes, resident)
}

func (s *Stream) inMemory() bool { return s.handle.Config().Storage == api.StorageMemory }

// Expired reports that the engine has removed messages because of their age. The stream may have to
// add markers for them.
func (s *Stream) Expired() {
	if s.overdue {
		s.env.ExpiryBacklog.Store(s.set.now - s.set.offset)
	}
	s.rules.Expired(s.set.now, &s.set.effects)
	s.afterChange()
}

// Fire implements timers.Owner.
func (s *Stream) Fire() (more bool) { return s.host.Run(Work{ticker: s}) }

// Title implements timers.Owner.
func (s *Stream) Title() string {
	return health.Name{Account: s.handle.Account.Name, Stream: s.handle.Name}.Title()
}

func (s *Stream) ended() bool { return s.gone }

func (s *Stream) tick() (more bool) {
	more, err := s.rules.Tick(s.set.now, &s.set.effects)
	s.rules.Batches().Save()
	s.afterChange()
	if more = more && err == nil; more {
		s.set.timers.Arm(&s.timer, s.set.now, s.set.now)
	}
	return more
}

// Configure applies and stores a validated configuration. revision is that of its assignment, or 0. done runs on the shard,
// after the messages of new sources were looked up.
func (s *Stream) Configure(cfg *api.StreamConfig, revision uint64, done func(error)) {
	if err := s.checkConsumers(cfg); err != nil {
		done(err)
		return
	}
	old := s.rules.Config()
	err := makeDurable(s, cfg.Retention)
	if err == nil {
		err = s.rules.Configure(cfg, s.set.now, &s.set.effects)
	}
	s.afterChange()
	if err != nil {
		done(err)
		return
	}
	warnOfUpdate(s, old, cfg)
	if old.Retention != cfg.Retention || old.MaxMsgSize != cfg.MaxMsgSize {
		for _, c := range s.byName() {
			c.refreshSettings()
			c.markDirty()
			c.wake()
		}
	}
	if s.savedIDs != nil {
		s.savedIDs.arm(s.savedIDs.parts...) // the duplicate window may be shorter
	}
	s.useOrigins(false).scanForNew(func(err error) {
		if err == nil {
			err = s.StartSources()
		}
		if err == nil {
			s.handle.SetConfig(cfg)
			s.journal.Configure(&replica.StreamEntry{Account: s.handle.Account.Name, Created: s.created, Config: *cfg, ID: s.id, Revision: revision})
			if s.configs != nil {
				s.configs.Put(cfg, s.created, "")
			}
			tellMirrors(s)
			s.afterChange()
		}
		done(err)
	})
}

// EndPulls answers all waiting pull requests, because the server stops.
func (s *Stream) EndPulls() {
	for _, c := range s.byName() {
		c.rules.Close(409, textShutdown, true)
	}
}

// These are the texts of the status that ends waiting pull requests.
const (
	textShutdown = "Server Shutdown"
	textDemoted  = "Leadership Change"
	textDeleted  = "Consumer Deleted"
)

// Resign ends the leadership. The stream and its consumers stay as they are.
func (s *Stream) Resign() {
	if s.gone {
		return
	}
	for _, c := range s.byName() {
		c.rules.Collect(s.set.now)
		_ = c.rules.Commit() // the engine reports a consumer that has stopped
		c.end(textShutdown)
	}
	s.end(false)
	s.meter.Set(0, 0)
}

// Demote ends a leadership that another server may have taken over. It changes no store. The caller has
// closed the stream's output; waiting pull requests get their answer through the queue final, and so do
// those whose messages were dropped. The stream still counts toward the usage of its account.
func (s *Stream) Demote(final *output.Queue) {
	if s.gone {
		return
	}
	closed := s.out
	s.out = final
	s.told = map[string]bool{}
	for _, c := range s.byName() {
		c.end(textDemoted)
		s.handle.RemoveConsumer(c.handle.Name)
	}
	for _, w := range closed.Unanswered() {
		if !s.told[w.To] {
			s.told[w.To] = true
			final.Add(w.Loop, &port.Outgoing{Namespace: s.handle.Account.Namespace, To: []byte(w.To), Header: []byte(api.StatusLeadershipChange)})
		}
	}
	s.out = closed
	s.told = nil
	s.end(false)
}

// Delete ends the leadership of a stream that the caller deletes.
func (s *Stream) Delete() {
	s.removedDeadLetters.deleted()
	for _, c := range s.byName() {
		c.reportEnd("its stream was deleted")
		c.adviseAction(api.EventConsumerDeleted, api.ActionDeleted)
		c.end(textDeleted)
	}
	s.end(true)
	s.meter.Set(0, 0)
}

// DeleteThrough is Delete for a stream whose own queue is closed.
func (s *Stream) DeleteThrough(final *output.Queue) {
	s.out = final
	s.Delete()
}

func (s *Stream) end(deleted bool) {
	s.origins.end(deleted)
	if s.savedIDs != nil {
		s.set.timers.Disarm(&s.savedIDs.timer)
	}
	s.gone = true
	s.rules.Close()
	s.set.timers.Disarm(&s.timer)
	s.memory.update(s)
}

// byName returns the stream's consumers, ordered by name.
func (s *Stream) byName() []*Consumer {
	list := slices.Collect(maps.Values(s.consumers))
	slices.SortFunc(list, func(a, b *Consumer) int { return cmp.Compare(a.handle.Name, b.handle.Name) })
	return list
}

// listed returns the consumers that clients can see, ordered by name. The caller must not change the
// list, which is kept for the next page.
func (s *Stream) listed() []*Consumer {
	if s.visible == nil {
		s.visible = slices.DeleteFunc(s.byName(), func(c *Consumer) bool { return c.handle.Hidden })
	}
	return s.visible
}
