package forward

import (
	"slices"
	"sync"
	"time"

	"peregrine/internal/base/memory"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/entry/endpoint"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/state/call"
)

// Config has the parts of a server that a Router uses. Its functions must not block.
type Config struct {
	Env *port.Env
	// Clock is a monotonic clock.
	Clock   func() time.Duration
	Network Network
	View    *assignment.View
	// Sync calls done on any goroutine when View has all that the meta leader has decided, or with false after a while.
	Sync  func(done func(ok bool))
	Local Local
	// Current calls done on any goroutine with the streams that this server leads, and in which the replica on the
	// named server votes and has caught up.
	Current func(server string, done func([]assignment.ID))
	// RoundTrip returns the usual round trip to a peer. It may be nil.
	RoundTrip func(peers.ServerID) time.Duration
	// Changed is watermarks.Table.Changed. It may be nil.
	Changed func(account, stream string)
	// Prepare is call.Call.Prepare for this server.
	Prepare func(*call.Call) bool
	// Wake has Step called until it returns false. Any goroutine may call it.
	Wake func()
	// RequestsMax and BytesMax bound the pending requests.
	RequestsMax int
	BytesMax    int64
	Memory      *memory.Budget
}

// Network is the part of the fabric that a Router uses.
type Network interface {
	peers.Sender
	Disconnect(peer peers.ServerID, reason error)
}

// Local stands for the leaders on this server. Its methods must not block. They may call their function on any
// goroutine, or never if a leadership ends.
type Local interface {
	// Serve answers a request of an account, or of the system account.
	Serve(account string, system bool, request call.Forwarded, relay func(call.Result))
	// Describe returns the list entries of those streams that this server leads. Some entries may be nil.
	Describe(account string, names []string, done func([]*api.StreamInfo))
}

const (
	// leaderTime bounds the wait for a leader. It is shorter than the usual time limit of clients.
	leaderTime = 4 * time.Second
	// offlineTime lets a server that has just started connect to its peers before it reports a stream as offline.
	// A stream whose servers have been gone for longer is reported at once.
	offlineTime = 500 * time.Millisecond
	// unsupportedTime lets a server of a later version take over a stream that some replicas cannot serve.
	unsupportedTime = 3 * time.Second
	// formerTime is the time that a former leader has for its last answers.
	formerTime = time.Second
	// listTime bounds the wait for the leaders of a list.
	listTime = 2 * time.Second
	// settleTime bounds the wait of an answer for the view and the interest of its requester.
	settleTime = time.Second
	// answerTime bounds the wait for an answer, and the wait in a queue that gets no answers. A purge of a large stream may take that long.
	answerTime = time.Minute

	// pollInterval is the time between checks of the pending requests, and between the attempts of one request.
	pollInterval = 20 * time.Millisecond
	// idleInterval replaces pollInterval while all requests are with their leaders. Events report a change of that.
	idleInterval = 250 * time.Millisecond
	// settleInterval is the time between checks of the interest, whose changes are not announced.
	settleInterval = time.Millisecond
)

// Router forwards the requests of one server, and takes the requests of its peers. It implements peers.Handler.
type Router struct {
	config Config
	view   *assignment.View
	inbox  memory.Counter // the frames in the mailbox

	mu       sync.Mutex // guards the next group of fields
	mailbox  []func()
	pending  int   // requests that have not ended
	bytes    int64 // of these
	full     bool
	notified bool
	stopped  bool

	// Owned by Step.
	now      time.Duration
	channels map[peers.ServerID]*channel
	linkedAt time.Duration // the last change of channels
	queues   map[queueKey]*queue
	ordered  []*queue         // the queues by age, and some that have ended
	changing map[queueKey]int // the pending requests to the meta leader, by the queue of their stream
	attempts map[uint64]*attempt
	lastID   uint64
	settling []settling
	changed  bool          // all queues need a check
	urgent   bool          // a queue needs a check after pollInterval
	alarm    time.Duration // the time of the next timer; 0: none runs
	pollAt   time.Duration
	frame    []byte
}

// New returns a router without peers.
func New(config Config) *Router {
	r := &Router{
		config: config, view: config.View, lastID: config.Env.Random(), // an answer to an earlier run must match no attempt
		channels: map[peers.ServerID]*channel{}, queues: map[queueKey]*queue{}, attempts: map[uint64]*attempt{}, changing: map[queueKey]int{},
	}
	r.inbox.Attach(config.Memory.Pool(memory.PeerMessages))
	return r
}

// Take takes over a call whose endpoint has the role MetaLeader, StreamLeader or AllLeaders.
func (r *Router) Take(c *call.Call, role endpoint.Role) port.Verdict {
	r.mu.Lock()
	r.pending++
	r.bytes += int64(c.Size())
	full := r.pending >= r.config.RequestsMax || r.bytes >= r.config.BytesMax
	r.full = r.full || full
	r.mu.Unlock()
	r.post(func() { r.enter(c, role) })
	if full {
		return port.TakenFull
	}
	return port.Taken
}

// release undoes the counting of Take, and lets clients go on when half of the room is free.
func (r *Router) release(c *call.Call) {
	r.mu.Lock()
	r.pending--
	r.bytes -= int64(c.Size())
	room := r.full && r.pending <= r.config.RequestsMax/2 && r.bytes <= r.config.BytesMax/2
	r.full = r.full && !room
	r.mu.Unlock()
	if room {
		r.config.Env.Core.Room()
	}
}

// Pending returns the number of requests of this server's clients that have no answer yet.
func (r *Router) Pending() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.pending
}

// Notify reports a change of the view.
func (r *Router) Notify() {
	r.mu.Lock()
	wake := r.pending > 0 && !r.notified
	r.notified = r.notified || wake
	r.mu.Unlock()
	if wake {
		r.config.Wake()
	}
}

// Stop leaves all requests unanswered.
func (r *Router) Stop() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stopped = true
	r.mailbox = nil
}

func (r *Router) post(f func()) {
	r.mu.Lock()
	wake := !r.stopped && len(r.mailbox) == 0
	if !r.stopped {
		r.mailbox = append(r.mailbox, f)
	}
	r.mu.Unlock()
	if wake {
		r.config.Wake()
	}
}

// Step does the work that is waiting. It returns false if there was none.
func (r *Router) Step() bool {
	r.mu.Lock()
	work := r.mailbox
	notified := r.notified && !r.stopped
	r.mailbox = nil
	r.notified = false
	r.mu.Unlock()
	if len(work) == 0 && !notified {
		return false
	}
	r.now = r.config.Clock()
	for _, f := range work {
		f()
	}
	if notified || r.changed || r.now >= r.pollAt {
		r.changed = false
		r.pollAt = r.now + pollInterval
		r.checkQueues()
	}
	r.settle()
	switch {
	case len(r.settling) > 0:
		r.wakeAt(r.now + settleInterval)
	case len(r.queues) > 0 && r.urgent:
		r.wakeAt(r.pollAt)
	case len(r.queues) > 0:
		r.wakeAt(r.now + idleInterval)
	default:
		r.ordered = nil
	}
	return true
}

func (r *Router) checkQueues() {
	r.urgent = false
	r.ordered = slices.DeleteFunc(r.ordered, func(l *queue) bool { return r.queues[l.key] != l })
	for _, l := range r.ordered {
		l.checkSent()
		l.advance()
	}
}

// wakeAt has Step run at that time, or earlier.
func (r *Router) wakeAt(at time.Duration) {
	if r.alarm != 0 && r.alarm <= at {
		return
	}
	r.alarm = at
	r.config.Env.After(at-r.now, func() {
		r.post(func() {
			if r.alarm == at {
				r.alarm = 0
			}
		})
	})
}

// attempt is a message that waits for its answer.
type attempt struct {
	id      uint64
	server  peers.ServerID
	channel *channel // nil for this server
	done    func(*message)
}

// reaches reports whether a message can be sent to a server.
func (r *Router) reaches(server peers.ServerID) bool {
	return server == r.view.Self() || r.channels[server] != nil
}

// ask sends a request to a server that the router reaches. done gets the answer, unless the attempt is forgotten before.
func (r *Router) ask(server peers.ServerID, m *message, done func(*message)) *attempt {
	r.lastID++
	a := &attempt{id: r.lastID, server: server, channel: r.channels[server], done: done}
	m.id = a.id
	r.attempts[a.id] = a
	r.send(a.channel, m)
	return a
}

func (r *Router) forget(a *attempt) { delete(r.attempts, a.id) }

func (r *Router) hearAnswer(from *channel, m *message) {
	if a := r.attempts[m.id]; a != nil && a.channel == from {
		r.forget(a)
		a.done(m)
	}
}

// Verdict returns the result of Take for a request that comes later. Any goroutine may call it.
func (r *Router) Verdict() port.Verdict {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.full {
		return port.TakenFull
	}
	return port.Taken
}
