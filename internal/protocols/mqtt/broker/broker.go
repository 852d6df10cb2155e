package broker

import (
	"time"

	"peregrine/internal/base/logging"
	"peregrine/internal/protocols/mqtt/message"
	"peregrine/sublist"
)

// Host connects a Broker with its account. No method may call the Broker.
type Host interface {
	logging.NoticeLog
	// Publish publishes m, which is borrowed, after all earlier messages and subscriptions. If request is not 0 and
	// m has no receiver, the host calls Broker.Unreached.
	Publish(m *message.Message, request uint64)
	// Attempt is Publish for a message that the broker sends again if it fails. An overloaded stream may refuse it.
	Attempt(m *message.Message, request uint64)
	// Listen passes the messages on subject to Broker.Receive until stop is called.
	Listen(subject string) (stop func())
	// Watch picks the target with that subject and group for messages of QoS 1 and 2, until stop is called.
	// Without a group, it leaves out the messages of this server's MQTT clients.
	Watch(subject, group string) (stop func())
	// Mark subscribes to subject in a queue group until stop is called, and takes no message.
	Mark(subject, group string) (stop func())
	// Flush calls done in a later step, after the events that wait now. With links, it also waits until the other servers know
	// the subscriptions so far, and have stored the retained messages that were published there before.
	Flush(done func())
	// WillMessage returns the message for a will whose connection is not on this server. kept is the value of
	// Nmqtt-Kept. The result owns its memory. ok is false if the will must not be published.
	WillMessage(w *Will, kept string) (m message.Message, ok bool)
	// DeliverWill publishes the message of j, a result of WillMessage with QoS 1 or 2. If it returns true, the host calls
	// Broker.Settle in a later step.
	DeliverWill(j *Job) (waits bool)
	// Interested reports whether a message on subject would have a receiver.
	Interested(subject []byte) bool
	// Finished reports that the broker needs j no more.
	Finished(j *Job)
	// Random returns 64 random bits.
	Random() uint64
}

// Settings may change between two steps.
type Settings struct {
	Account    string
	ServerName string // "" if the name changes with each start
	Origin     string // the hash of the server's name, for retained messages
	APIPrefix  string // "$JS.API." or "$JS.<domain>.API."
	Linked     bool   // the server may have links to other servers
	Local      bool   // the account has JetStream on this server
	Streamless bool   // there are no streams, so the caller asks for no kept session, filter of QoS 1 or 2, or retained message
	Replicated bool   // this server's JetStream is part of a cluster
	Replicas   int    // 0: not configured
	// Members returns the number of servers that share this server's JetStream, or 0 if that is not known yet. It is nil if the
	// streams belong to the JetStream of other servers.
	Members func() int
	// StoredMax bounds a stored message with its header, in bytes. 0: no limit.
	StoredMax      int
	Timeout        time.Duration // for answers of JetStream
	AckWait        time.Duration
	MaxAckPending  int
	Inactive       time.Duration // after which a kept session of version 3.1.1 ends; 0: never
	ReportRefusals bool          // a message fails if a stream of the account refuses it; for the host
	// Alias names the account's streams within the cluster, for a broker that does not know their id yet. It may be empty.
	Alias string
	// QueueMessages and QueueBytes bound what waits for one session. 0: no limit.
	QueueMessages, QueueBytes int64
	// Full reports whether the server lacks the memory for a new stored session. nil: it never does.
	Full func() bool
	// Share returns the bytes that each queue of the account may have. nil: ShareMax.
	Share func() int64
}

// Time is the time of a step.
type Time struct {
	Nanos      int64 // of a monotonic clock; above 0
	UnixMillis int64
}

// Broker has the sessions of one account on one server. Each component lists the other components that it calls.
type Broker struct {
	env

	sessions   map[string]*session // by key
	conns      int                 // between Connect and Gone
	leaving    bool
	restricted int // sessions with denied subjects

	// JetStream.
	requests requests
	streams  streams
	scaler   scaler
	writer   writer

	// Other brokers.
	directory directory
	liveness  liveness
	leases    leases
	flushes   flushes
	lag       lag
	calls     calls
	access    access

	// The path of a message.
	filters   filterIndex
	fan       fanOut
	sender    sender
	transfers transfers
	memory    memoryBudget
	limits    queueLimits

	retention retention
	scanner   scanner
	wills     wills
	scheduler scheduler
}

// New returns a broker without sessions. It opens its streams at the first Connect, or in Recover.
func New(host Host, settings *Settings) *Broker {
	b := &Broker{host: host, settings: settings, sessions: make(map[string]*session)}
	b.wire()
	b.filters.targets = make(map[Pick]*target)
	b.filters.markers = make(map[*filter][]func())
	b.filters.index = sublist.New[target](sublist.Options{Shards: 1})
	b.boot = b.newID()
	b.encoder.Clock = func() int64 { return b.now.UnixMillis }
	return b
}

// wire connects the components.
func (b *Broker) wire() {
	e := &b.env
	rq := &b.requests
	st := &b.streams
	dir := &b.directory
	sch := &b.scheduler
	sd := &b.sender
	b.requests = requests{env: e, broker: b, directory: dir, streams: st}
	b.streams = streams{env: e, broker: b, directory: dir, liveness: &b.liveness, requests: rq, scaler: &b.scaler}
	b.scaler = scaler{env: e, broker: b, streams: st}
	b.writer = writer{env: e, broker: b, limits: &b.limits, requests: rq, sender: sd, streams: st, transfers: &b.transfers}
	b.directory = directory{env: e, broker: b, requests: rq, streams: st}
	b.liveness = liveness{env: e, broker: b, directory: dir, streams: st, wills: &b.wills}
	b.leases = leases{env: e, broker: b, directory: dir, liveness: &b.liveness, requests: rq, streams: st}
	b.calls = calls{env: e, directory: dir, liveness: &b.liveness, requests: rq}
	b.access = access{env: e, broker: b, calls: &b.calls, leases: &b.leases}
	b.transfers = transfers{env: e, broker: b, calls: &b.calls, fan: &b.fan, filters: &b.filters, requests: rq, streams: st}
	b.flushes = flushes{env: e, retention: &b.retention}
	b.filters = filterIndex{env: e, flushes: &b.flushes, streams: st}
	b.fan = fanOut{env: e, broker: b, filters: &b.filters, sender: sd, streams: st, transfers: &b.transfers}
	b.sender = sender{
		env: e, broker: b, limits: &b.limits, memory: &b.memory, requests: rq, scheduler: sch, streams: st, transfers: &b.transfers,
	}
	b.limits = queueLimits{
		env: e, broker: b, memory: &b.memory, liveness: &b.liveness, requests: rq, scheduler: sch, sender: sd, streams: st,
	}
	b.retention = retention{env: e, broker: b, directory: dir, requests: rq, streams: st}
	b.scanner = scanner{env: e, broker: b, flushes: &b.flushes, requests: rq, scheduler: sch, sender: sd, streams: st}
	b.wills = wills{
		env: e, broker: b, directory: dir, liveness: &b.liveness, retention: &b.retention, scheduler: sch, streams: st, leases: &b.leases,
	}
	b.scheduler = scheduler{env: e}
}

// Begin starts a step.
func (b *Broker) Begin(now Time, settings *Settings) {
	if settings.Linked && !b.settings.Linked && b.streams.ready { // a reload has added the first link
		b.streams.checkAt = now.Nanos
	}
	b.now = now
	if settings.Replicas != b.settings.Replicas {
		b.scaler.restart()
	}
	b.settings = settings
	b.stepShare = 0
	b.liveness.noticePause()
}

// End finishes a step: it handles the timers that are due and sends what has become possible. It returns the
// time of the next step that has to run without an event, or 0 if there is none.
func (b *Broker) End() (next int64) {
	b.requests.expire()
	b.requests.repeat(false)
	for n := 0; n < stepSessions && b.scheduler.hasDue(); n++ {
		b.wake(b.scheduler.takeDue())
	}
	b.streams.tick()
	b.scaler.tick()
	b.liveness.tick()
	b.leases.review()
	b.flushes.expire()
	b.sender.expireRecent()
	b.feedStarved()
	for more := true; more; more = len(b.scheduler.touched) > 0 {
		for i := 0; i < len(b.scheduler.touched); i++ {
			s := b.scheduler.touched[i]
			b.scheduler.touched[i] = nil
			s.touched = false
			b.pump(s)
		}
		b.scheduler.touched = b.scheduler.touched[:0]
		b.writer.sendNext()
	}
	b.flushes.start()
	if len(b.scheduler.timers) > 0 {
		next = b.scheduler.timers[0].due
	}
	for _, at := range [...]int64{b.requests.deadline(), b.requests.repeatAt, b.streams.checkAt, b.directory.pollAt, b.liveness.tickAt,
		b.flushes.deadline, b.sender.recent.clearAt, b.scaler.dueAt} {
		next = earlier(next, at)
	}
	return earlier(next, b.leases.reviewAt)
}

// stepSessions bounds the timers of one step.
const stepSessions = 512

// earlier returns the earlier of two times, where 0 is never.
func earlier(a, b int64) int64 {
	if a == 0 || (b != 0 && b < a) {
		return b
	}
	return a
}

// Leave prepares the end of the server: all progress is written, and only wills with a record stay delayed.
func (b *Broker) Leave() {
	b.leaving = true
	for _, s := range b.sortedSessions() {
		if s.will != nil && !s.will.recorded {
			b.wills.release(s)
		}
		b.settle(s)
	}
}

// Idle reports whether the broker has no connection and nothing left to store.
func (b *Broker) Idle() bool {
	return b.conns == 0 && b.requests.needed == 0 && b.fan.job == nil
}

// Sessions returns the number of sessions that this server owns, with or without a connection.
func (b *Broker) Sessions() int { return len(b.sessions) - b.directory.foreign }

// KeptMark returns the value of the header Nmqtt-Kept for the messages that Publish gets, or "" if they need none. With the
// mark, another server does not store a message a second time for its sessions.
func (b *Broker) KeptMark() string {
	if !b.settings.Linked {
		return ""
	}
	return b.streams.messages.id
}

// retryDelay is the time after which a failed write is repeated.
const retryDelay = time.Second
