package forward

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/entry/endpoint"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/state/call"
)

// window bounds the memory of the answers to one queue. It is large enough to share syncs among many requests.
const window = 64

// listWindow is smaller, because each list has hundreds of infos.
const listWindow = 4

type queueKey struct {
	role            endpoint.Role
	account, stream string // stream is empty for the meta leader and for lists
}

// queue holds the pending requests for one leader.
type queue struct {
	router  *Router
	key     queueKey
	waiting []*request // by number
	sent    []*request
	leaving int // answers on their way to the client
	last    uint64

	answeredAt time.Duration // the last answer of a leader
	stalled    bool          // some waiting requests have found no leader
}

// request is a call on its requester.
//
//	waiting ─▶ sent ─▶ leaving
//	   ▲─────────┘
type request struct {
	*call.Call
	queue   *queue
	number  uint64        // gives the order within the queue
	arrived time.Duration // like all times here, on Config.Clock

	sync     syncState
	stalled  time.Duration // since then it has found no leader; 0: it has not looked for one
	retryAt  time.Duration
	attempt  *attempt
	attempts int
	sentAt   time.Duration
	term     uint64        // of the leader at the time of the attempt
	absent   bool          // the attempt asks for the reason why the stream is not served
	orphaned time.Duration // since then the server of the attempt is not the leader; 0: it is
	list     *list
	pageSize int64 // of a list that waits for memory
}

// syncState says whether the view has all that the meta leader had decided when the request arrived.
type syncState uint8

const (
	syncUnknown syncState = iota
	syncRunning
	syncDone
	syncFailed
)

func (r *Router) enter(c *call.Call, role endpoint.Role) {
	key := queueKey{role: role, account: c.Account.Name}
	switch role {
	case endpoint.StreamLeader:
		key.stream = c.Args[0]
	case endpoint.AllLeaders:
		if !r.config.Prepare(c) {
			r.release(c)
			return
		}
	}
	l := r.queues[key]
	if l == nil {
		l = &queue{router: r, key: key}
		r.queues[key] = l
		r.ordered = append(r.ordered, l)
	}
	l.last++
	q := &request{Call: c, queue: l, number: l.last, arrived: r.now}
	l.waiting = append(l.waiting, q)
	q.countChange(1)
	l.advance()
}

// countChange keeps Router.changing up to date.
func (q *request) countChange(by int) {
	if q.queue.key.role != endpoint.MetaLeader || q.Kind.System || len(q.Args) == 0 {
		return
	}
	changing := q.queue.router.changing
	key := queueKey{endpoint.StreamLeader, q.Account.Name, q.Args[0]}
	if changing[key] += by; changing[key] == 0 {
		delete(changing, key)
	}
}

// end undoes enter and Take, for a request that has left its queue.
func (q *request) end() {
	q.countChange(-1)
	q.queue.router.release(q.Call)
}

// advance sends or refuses waiting requests, until one has to wait. It ends a queue without requests.
func (l *queue) advance() {
	room := window
	if l.key.role == endpoint.AllLeaders {
		room = listWindow
	}
	for len(l.waiting) > 0 {
		q := l.waiting[0]
		if l.router.now-max(q.arrived, l.answeredAt) >= answerTime {
			q.refuse(api.ErrClusterNotAvail)
		} else if len(l.sent)+l.leaving >= room || !q.start() {
			break
		}
		l.waiting[0] = nil
		l.waiting = l.waiting[1:]
	}
	if len(l.waiting) > 0 || l.key.role != endpoint.StreamLeader {
		l.router.urgent = true
	}
	if len(l.waiting)+len(l.sent)+l.leaving == 0 && l.router.queues[l.key] == l {
		delete(l.router.queues, l.key)
	}
}

// start sends or refuses the request. It returns false if the request has to wait.
func (q *request) start() bool {
	l := q.queue
	r := q.queue.router
	if r.now < q.retryAt {
		return false
	}
	server := l.leader()
	switch {
	case q.stalled != 0 && r.now-q.stalled >= leaderTime && (server == 0 || q.retryAt != 0):
		q.refuse(api.ErrClusterNotAvail)
	case server != 0 && l.overtakes(server):
		return false
	case server != 0:
		q.send(server, false)
	case l.key.role == endpoint.MetaLeader:
		if meta := r.view.Meta(); meta.Leader != 0 || r.config.Env.Now()-meta.Since < int64(leaderlessTime) {
			l.stall()
			return false
		}
		q.refuse(api.ErrClusterNotAvail)
	default:
		return q.startWithoutLeader()
	}
	return true
}

// leaderlessTime is the time without a meta leader after which requests do not wait for one, as in nats-server.
const leaderlessTime = 10 * time.Second

// leader returns the server for the requests of the queue, or 0 if none is known or reachable.
func (l *queue) leader() peers.ServerID {
	var server peers.ServerID
	switch view := l.router.view; l.key.role {
	case endpoint.MetaLeader:
		server = view.Meta().Leader
	case endpoint.StreamLeader:
		switch s := view.Stream(l.key.account, []byte(l.key.stream)); {
		case s == nil || s.Restoring || s.Unsupported != "":
		case s.Group != 0:
			server = view.Leader(s.ID)
		case !view.Offline(s): // the only replica also knows why it does not serve the stream
			server = s.Assigned[0].Replica.Server()
		}
	}
	if !l.router.reaches(server) {
		return 0
	}
	return server
}

// startWithoutLeader is start for a list, and for a stream that has no leader or may not exist.
func (q *request) startWithoutLeader() bool {
	l := q.queue
	r := q.queue.router
	l.stall()
	s := r.view.Stream(l.key.account, []byte(l.key.stream))
	if s == nil && r.changing[l.key] > 0 { // a sync could overtake the creation of the stream
		return false
	}
	if q.sync == syncUnknown {
		l.startSync()
	}
	absent := s == nil || s.Restoring || s.Unsupported != ""
	if !absent && q.askStopped(s) {
		return true
	}
	switch {
	case q.sync == syncRunning:
		return false
	case !absent && !r.view.Offline(s): // an election needs no meta leader
		return false
	case q.sync == syncFailed:
		q.refuse(api.ErrClusterNotAvail)
	case l.key.role == endpoint.AllLeaders:
		return q.startList()
	case absent:
		q.send(r.view.Self(), true)
	case r.now-q.stalled < offlineTime && r.mayReturn(s):
		return false
	case len(q.Args) > 1 && !q.createsConsumer():
		q.refuse(api.ErrConsumerOffline)
	default:
		q.refuse(api.ErrStreamOffline)
	}
	return true
}

// mayReturn reports whether a server of an offline stream may be up in a moment: it is connected, or connections are changing.
func (r *Router) mayReturn(s *assignment.Stream) bool {
	return r.now-r.linkedAt < offlineTime || slices.ContainsFunc(s.Servers(), r.reaches)
}

// askStopped sends the request to a replica that is stopped by a consumer of a later version, unless another replica may
// still take the stream over. Each attempt goes to the next such replica, because only one of them can delete the consumer.
func (q *request) askStopped(s *assignment.Stream) bool {
	r := q.queue.router
	servers, _, all := r.view.Stopped(s)
	servers = slices.DeleteFunc(servers, func(server peers.ServerID) bool { return !r.reaches(server) })
	if len(servers) == 0 || (!all && r.now-q.stalled < unsupportedTime) {
		return false
	}
	q.send(servers[q.attempts%len(servers)], true)
	return true
}

func (q *request) createsConsumer() bool {
	name := strings.TrimPrefix(q.Subject, "$JS.API.CONSUMER.")
	return strings.HasPrefix(name, "CREATE.") || strings.HasPrefix(name, "DURABLE.CREATE.")
}

// stall notes that the waiting requests find no leader. New requests are at the end of the queue.
func (l *queue) stall() {
	now := max(l.router.now, 1)
	l.stalled = true
	l.waiting[0].stalled = cmp.Or(l.waiting[0].stalled, now)
	for i := len(l.waiting) - 1; i > 0 && l.waiting[i].stalled == 0; i-- {
		l.waiting[i].stalled = now
	}
}

// proceed notes an answer of the leader. The waiting requests now wait only for their turn, so their time limits begin again.
func (l *queue) proceed() {
	l.answeredAt = l.router.now
	if !l.stalled {
		return
	}
	l.stalled = false
	for _, q := range l.waiting {
		if q.attempts == 0 {
			q.stalled = 0
		}
	}
}

// startSync starts one sync for the waiting requests that have had none.
func (l *queue) startSync() {
	var served []*request
	for _, q := range l.waiting {
		if q.sync == syncUnknown {
			q.sync, served = syncRunning, append(served, q)
		}
	}
	l.router.config.Sync(func(ok bool) {
		l.router.post(func() {
			for _, q := range served {
				q.sync = syncDone
				if !ok {
					q.sync = syncFailed
				}
			}
			l.advance()
		})
	})
}

// refuse ends a request that is neither waiting nor sent any more.
func (q *request) refuse(code api.Code) {
	q.Fail(code.Err())
	q.end()
}

func (q *request) send(server peers.ServerID, absent bool) {
	if q.Number == 0 && q.changesStream() {
		q.Number = q.queue.router.config.Env.Random()>>12 | 1
	}
	m := &message{kind: kindRequest, account: q.Account.Name, Forwarded: q.Forward()}
	m.Absent = absent
	if q.Kind.System {
		m.kind = kindSystemRequest
	}
	if q.queue.key.role == endpoint.MetaLeader {
		m.Clusters = q.queue.router.nearest()
	}
	q.queue.sent, q.absent, q.orphaned, q.term = append(q.queue.sent, q), absent, 0, q.queue.term()
	q.attempts++
	q.sentAt = q.queue.router.now
	q.attempt = q.queue.router.ask(server, m, func(answer *message) {
		q.hear(answer)
		q.queue.advance()
	})
}

// hear handles the end of an attempt.
func (q *request) hear(answer *message) {
	l := q.queue
	r := q.queue.router
	l.removeSent(q)
	switch o := answer.outcome; {
	case o == call.Succeeded || o == call.Failed:
		l.leaving++
		l.proceed()
		r.leave(q, answer)
	case o == call.Muted:
		q.end()
	case o == call.NotLeader || q.Kind.Reads || q.mayRepeat():
		q.stalled = cmp.Or(q.stalled, max(r.now, 1))
		q.retryAt = r.now + pollInterval
		if q.sync != syncRunning {
			q.sync = syncUnknown
		}
		at, _ := slices.BinarySearchFunc(l.waiting, q.number, func(w *request, n uint64) int { return cmp.Compare(w.number, n) })
		l.waiting = slices.Insert(l.waiting, at, q)
	default:
		q.refuse(api.ErrClusterNotAvail)
	}
}

func (l *queue) removeSent(q *request) {
	i := slices.Index(l.sent, q)
	l.sent = slices.Delete(l.sent, i, i+1)
}

// deliver passes an answer to the client. The request keeps its place in the window until the loop has the answer.
func (q *request) deliver(result call.Result) {
	l := q.queue
	r := q.queue.router
	q.Deliver(result, func() {
		r.post(func() {
			l.leaving--
			q.end()
			l.advance()
		})
	})
}

// checkSent gives up the attempts whose answers will not come.
func (l *queue) checkSent() {
	r := l.router
	leader := l.leader()
	term := l.term()
	for _, q := range slices.Clone(l.sent) {
		if q.list != nil {
			q.continueList()
			continue
		}
		if q.absent || (q.attempt.server == leader && q.term == term) {
			q.orphaned = 0
		} else if q.orphaned == 0 {
			q.orphaned = max(r.now, 1)
		}
		r.urgent = r.urgent || q.orphaned != 0
		silent := q.orphaned != 0 && !r.view.Up(q.attempt.server) && (q.Number != 0 || q.Kind.Reads || q.createsNamedEphemeral())
		if silent || !r.open(q.attempt.channel) || (q.orphaned != 0 && r.now-q.orphaned >= formerTime) || r.now-q.sentAt >= answerTime {
			r.forget(q.attempt)
			q.hear(&message{outcome: call.Lost})
		}
	}
}

// term returns the term of the stream's leader. A server that is elected again has dropped the answers of its earlier
// term. The meta leader answers all its requests, so its term does not matter.
func (l *queue) term() uint64 {
	view := l.router.view
	if s := view.Stream(l.key.account, []byte(l.key.stream)); s != nil {
		return uint64(view.Term(s.ID))
	}
	return 0
}
