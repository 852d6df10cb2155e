package meta

import (
	"sync"

	"peregrine/internal/base/memory"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/control/metagroup"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/transfer"
	"peregrine/jetstream/internal/state/call"
	"peregrine/jetstream/internal/state/health"
	"peregrine/jetstream/internal/state/replica"
)

// Config has the parts of a server that the controller uses.
type Config struct {
	Env       *port.Env
	Directory *directory.Directory
	Health    *health.Registry
	Jobs      *transfer.Jobs
	// DiskFull reports whether the disk has no room for new streams.
	DiskFull func() bool
	// Wake has Step called until it returns false. Any goroutine may call it.
	Wake func()
	// RequestsMax and BytesMax bound the requests that wait.
	RequestsMax int
	BytesMax    int64
	Memory      *memory.Budget // counts the configurations of streams; may be nil
}

// Receivers take the messages of the subjects that the controller subscribes to.
type Receivers interface {
	// SubscribeAPI and SubscribeSystemAPI begin to take the requests of an account.
	SubscribeAPI(*directory.Account) (unsubscribe func(), err error)
	SubscribeSystemAPI(*directory.Account) (unsubscribe func(), err error)
	Acks(*directory.Account) port.Receiver
	FlowControl(*directory.Account) port.Receiver
	Stream(*host.Stream) port.Receiver
}

// Controller manages the list of streams.
type Controller struct {
	config Config
	env    *port.Env
	queue  queue

	reserved sharedReservation // by all accounts; only the controller changes it

	// Owned by the controller.
	receivers Receivers
	shards    []*host.Shard
	placed    []int // by shard: number of streams that were placed on it
	accounts  map[string]*Account
	system    *Account                     // serves operators; may be nil
	stored    map[string][]*replica.Stored // by account
	executor  executor
	node      *metagroup.Node // nil without a cluster
	left      bool            // the other servers answer all requests

	queuedPuts map[consumerKey]int // number of accepted changes that wait for the consumer's stream
}

// queue holds the work of the controller.
type queue struct {
	mu       sync.Mutex // guards all fields below
	funcs    []func()
	requests []*Request
	deferred int   // number of requests that wait for a change of their stream
	bytes    int64 // of all waiting requests
	full     bool
	closed   bool
}

// Handlers answer the requests of one endpoint on the controller.
type Handlers struct {
	// Account answers a request of an account. It is nil for an endpoint of stream leaders, whose
	// requests reach the controller only if their stream is not served.
	Account func(*Account, *Request)
	// Offline, if set, answers instead if the first argument names an offline stream.
	Offline func(*Account, *Request, *replica.Stored)
	// System answers a request of the system account.
	System func(*Controller, *Request)
}

// Request is a call that the controller owns.
type Request struct {
	*call.Call
	handlers   *Handlers
	deferredAt int64 // when it began to wait for a change of its stream, in Unix nanoseconds
}

// New returns a controller. The caller must call Attach before the first Step.
func New(config Config) *Controller {
	return &Controller{config: config, env: config.Env, accounts: map[string]*Account{}, stored: map[string][]*replica.Stored{},
		executor: alone{}, queuedPuts: map[consumerKey]int{}}
}

// Attach gives the controller the shards, the receivers for loops, and the streams of earlier runs.
func (m *Controller) Attach(shards []*host.Shard, receivers Receivers, stored []*replica.Stored) {
	m.shards = shards
	m.placed = make([]int, len(shards))
	m.receivers = receivers
	for _, s := range stored {
		if s.Asset != nil && s.Incomplete() {
			shards[s.Shard].DeleteStored(s, func() {})
		} else {
			m.keepStored(s)
		}
	}
}

// Take queues a call. If too many are waiting, its client must not be read for a while. Any
// goroutine may call Take.
func (m *Controller) Take(c *call.Call, h *Handlers) port.Verdict {
	q := &m.queue
	q.mu.Lock()
	q.requests = append(q.requests, &Request{Call: c, handlers: h})
	q.bytes += int64(c.Size())
	full := len(q.requests)+q.deferred >= m.config.RequestsMax || q.bytes >= m.config.BytesMax
	q.full = q.full || full
	q.mu.Unlock()
	m.config.Wake()
	if full {
		return port.TakenFull
	}
	return port.Taken
}

// Do runs f on the controller, before the waiting requests. Any goroutine may call it.
func (m *Controller) Do(f func()) {
	m.queue.mu.Lock()
	m.queue.funcs = append(m.queue.funcs, f)
	m.queue.mu.Unlock()
	m.config.Wake()
}

// Waiting returns the number of requests that wait. Any goroutine may call it.
func (m *Controller) Waiting() int {
	m.queue.mu.Lock()
	defer m.queue.mu.Unlock()
	return len(m.queue.requests) + m.queue.deferred
}

// Stop makes Step leave all requests unanswered. Any goroutine may call it.
func (m *Controller) Stop() {
	m.queue.mu.Lock()
	defer m.queue.mu.Unlock()
	m.queue.closed = true
}

// countDeferred adds a deferred request to the waiting ones, or removes it if by is -1.
func (m *Controller) countDeferred(r *Request, by int) {
	m.queue.mu.Lock()
	defer m.queue.mu.Unlock()
	m.queue.deferred += by
	m.queue.bytes += int64(by * r.Size())
}

// Step runs one function or request. It returns false if none is waiting.
func (m *Controller) Step() bool {
	q := &m.queue
	var f func()
	var r *Request
	q.mu.Lock()
	switch {
	case len(q.funcs) > 0:
		f = q.funcs[0]
		q.funcs[0] = nil
		q.funcs = q.funcs[1:]
	case len(q.requests) > 0 && !q.closed:
		r = q.requests[0]
		q.requests[0] = nil
		q.requests = q.requests[1:]
		q.bytes -= int64(r.Size())
	}
	room := q.full && len(q.requests)+q.deferred <= m.config.RequestsMax/2 && q.bytes <= m.config.BytesMax/2
	q.full = q.full && !room
	q.mu.Unlock()
	if room {
		m.env.Core.Room()
	}
	switch {
	case f != nil:
		f()
	case r != nil:
		m.serve(r)
	}
	return f != nil || r != nil
}

// serve answers a request, or defers it.
func (m *Controller) serve(r *Request) {
	if !r.Prepare(m.config.Health) {
		return
	}
	h := r.handlers
	if h.System != nil {
		h.System(m, r)
		return
	}
	a := m.accounts[r.Account.Name]
	if a.recovering != nil && h.Account != nil { // the rules know streams that are not served yet
		a.deferred = append(a.deferred, r)
		m.countDeferred(r, 1)
		return
	}
	switch offline := a.offlineStream(r); {
	case offline != nil && h.Offline != nil:
		h.Offline(a, r, offline)
	case h.Account != nil:
		h.Account(a, r)
	case offline != nil:
		refuseOffline(r, offline)
	case m.node != nil:
		a.refuseNotLed(r, r.Args[0])
	default:
		r.NotFound(api.ErrStreamNotFound)
	}
}

func (m *Controller) keepStored(s *replica.Stored) {
	m.stored[s.Entry.Account] = append(m.stored[s.Entry.Account], s)
}
