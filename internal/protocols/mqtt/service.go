package mqtt

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/account"
	"peregrine/codec"
	"peregrine/codec/mqtt"
	"peregrine/internal/base/logging"
	"peregrine/internal/base/memory"
	"peregrine/internal/delivery"
	"peregrine/internal/protocols/mqtt/broker"
	"peregrine/internal/protocols/mqtt/message"
	"peregrine/internal/seams/survey"
)

// Config contains what a Service needs of its server.
type Config struct {
	Hub *delivery.Hub // its loops are running
	Log logging.NoticeLog
	// Version is the value of $SYS/broker/version.
	Version string
	// Settings returns the present settings for an account. Any goroutine calls it.
	Settings func(*delivery.Account) *broker.Settings
	// Flush does the part of broker.Host.Flush that concerns other servers. done may run on any goroutine.
	Flush func(acc *delivery.Account, done func())
	// User returns the user that the configuration has now in an account, or nil. Any goroutine calls it.
	User func(acc *delivery.Account, id string) *account.User
	// Account returns the present account with a name, or nil. Any goroutine calls it.
	Account func(name string) *delivery.Account
	// StreamsHere reports whether this server's JetStream stores the sessions of an account. Any goroutine calls it.
	StreamsHere func(*delivery.Account) bool
	// KeepSessions takes the memory of all sessions, and reports whether stored ones must not grow. Any goroutine calls it. nil: no limit.
	KeepSessions func(bytes int64) (full bool)
}

// Service is MQTT on one server. Any goroutine may call its methods.
type Service struct {
	Config
	scratch []*scratch // by loop
	started time.Time
	index   sync.Map // a copy of runners for the loops

	unstored atomic.Int64 // acknowledged messages that a receiver has not stored
	lastLoss atomic.Pointer[lastLoss]

	backlogBytes memory.Counter // of all backlogs; the buffer of its socket bounds each one
	memory       sessionMemory

	mu      sync.Mutex // guards the rest
	runners map[*delivery.Account]*runner
	leaving bool
}

// scratch is the memory that the connections of one loop share.
type scratch struct {
	packet         mqtt.Packet
	frame          codec.Frame
	encoder        message.Encoder
	subject, reply []byte
	content        []byte // header and payload of frame
	sizes          []byte // their lengths as text
	out            []byte // a packet to send
	publication    publication
}

// scratchMax is the size in bytes up to which memory for messages is kept for the next one.
const scratchMax = 2 << 20

func unixMillis() int64 { return time.Now().UnixMilli() }

// New returns a service without connections.
func New(c Config) *Service {
	s := &Service{Config: c, started: time.Now(), runners: make(map[*delivery.Account]*runner)}
	s.backlogBytes.Attach(c.Hub.Memory().Pool(memory.MQTT))
	s.memory.keep = c.KeepSessions
	for _, d := range c.Hub.Dispatchers() {
		own := &scratch{encoder: message.Encoder{Clock: unixMillis}}
		p := &own.publication
		p.d = d
		p.groups = groups{publication: p, serves: p.groups.serve, marked: make(map[string]int)}
		s.scratch = append(s.scratch, own)
	}
	return s
}

// runner returns the runner of an account, with its present settings.
func (s *Service) runner(acc *delivery.Account) *runner {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.runners[acc]
	if r == nil {
		r = newRunner(s, acc)
		s.add(r)
	}
	r.settings.Store(s.Settings(acc))
	return r
}

// add makes a runner known. The caller holds the lock.
func (s *Service) add(r *runner) {
	s.runners[r.account] = r
	s.index.Store(r.account, r)
	if s.leaving {
		r.run((*broker.Broker).Leave)
	}
}

// importer returns the runner of an account that gets a message of exporter, or nil if the account can have no sessions.
func (s *Service) importer(acc *delivery.Account, exporter *runner) *runner {
	if r, ok := s.index.Load(acc); ok {
		return r.(*runner)
	}
	mayHaveStreams := s.StreamsHere(acc) || !s.StreamsHere(exporter.account) // the latter: another server has the streams
	if !mayHaveStreams || exporter.settings.Load().Streamless || s.Account(acc.Name) != acc {
		return nil
	}
	return s.recovered(acc)
}

// recovered returns the runner of an account. A new one begins to read the stored sessions.
func (s *Service) recovered(acc *delivery.Account) *runner {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.runners[acc]
	if r == nil {
		r = newRunner(s, acc)
		r.imports.Store(new(r.settings.Load().ImportsDuringRecovery()))
		r.run((*broker.Broker).Recover)
		s.add(r)
	}
	return r
}

func (s *Service) all() []*runner {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.runners))
}

// Full implements broker.Settings.Full.
func (s *Service) Full() bool { return s.memory.full() }

// Recover revives the stored sessions of an account before any of its clients connects.
func (s *Service) Recover(acc *delivery.Account) { s.recovered(acc) }

// Reload applies new settings. It forgets the accounts for which exists is false.
func (s *Service) Reload(exists func(*delivery.Account) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for acc, r := range s.runners {
		if exists(acc) {
			r.settings.Store(s.Settings(acc))
			r.ring()
		} else {
			r.retired.Store(true)
			r.ring() // its sessions count no more
			delete(s.runners, acc)
			s.index.Delete(acc)
		}
	}
}

// RouteRestored ends the clean sessions that may have missed messages on a broken route. carries names the accounts of that route.
func (s *Service) RouteRestored(carries func(account string) bool) {
	overRoute := func(i account.Import) bool { return !i.Service && carries(i.Account) }
	for _, r := range s.all() {
		if carries(r.account.Name) || slices.ContainsFunc(r.account.Definition.Load().Imports, overRoute) {
			r.run((*broker.Broker).RouteRestored)
		}
	}
}

// ReviewRetained deletes the retained messages of an account that this server has stored and that mayPublish refuses.
// mayPublish runs on a loop.
func (s *Service) ReviewRetained(acc *delivery.Account, mayPublish func(user string, subject []byte) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.runners[acc]; r != nil {
		r.run(func(b *broker.Broker) { b.ReviewRetained(mayPublish) })
	}
}

// AwaitRetained calls done, on any goroutine, when the retained messages that the clients of an account have published so far are stored.
func (s *Service) AwaitRetained(acc *delivery.Account, done func()) {
	s.mu.Lock()
	r := s.runners[acc]
	s.mu.Unlock()
	if r == nil || r.retaining.Load() == 0 {
		done()
		return
	}
	r.run(func(b *broker.Broker) { b.AwaitRetained(done) })
}

// droppingShown is the time for which a session counts as losing messages.
const droppingShown = time.Minute

// Queues describes the queues of the sessions of all accounts.
func (s *Service) Queues() (all survey.MQTTQueues) {
	all.Unstored = s.unstored.Load()
	if loss := s.lastLoss.Load(); loss != nil && time.Since(loss.at) < droppingShown {
		all.Losing = loss.receiver.String()
	}
	latest := unixMillis() - droppingShown.Milliseconds()
	for _, r := range s.all() {
		q := r.queues.Load()
		all.Dropped += q.Dropped
		if q.DroppedAt > latest {
			all.Dropping = survey.MQTTQueue{Account: r.account.Name, Client: q.Dropping}
			latest = q.DroppedAt
		}
		if q.LongestMessages > all.Longest.Messages {
			all.Longest = survey.MQTTQueue{Account: r.account.Name, Client: q.Longest, Messages: q.LongestMessages}
		}
	}
	return all
}

// Leave prepares the end of the server, see broker.Broker.Leave.
func (s *Service) Leave() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leaving = true
	for _, r := range s.runners {
		r.run((*broker.Broker).Leave)
	}
}

// Idle reports whether all connections have ended and all of their work is stored.
func (s *Service) Idle() bool {
	return !slices.ContainsFunc(s.all(), func(r *runner) bool { return r.work.Load() > 0 })
}

// Sessions returns the number of sessions that this server owns, with or without a connection.
func (s *Service) Sessions() (n int) {
	for _, r := range s.all() {
		n += int(r.sessions.Load())
	}
	return n
}
