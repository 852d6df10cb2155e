package gate

import (
	"slices"
	"sync/atomic"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/sublist"
)

const (
	// waitMax bounds the wait for a leader. Stock clients try twice more after "no responders", and give up after 5 s.
	waitMax = 2 * time.Second
	// alertTime is the time after the loss of a server in which the core shows all publishes to the gate.
	alertTime = 3 * time.Second
	// suspectTime is the time without any answer of a leader after which the core shows all publishes, too.
	suspectTime = 50 * time.Millisecond
	// suspicionLeast is the time for which a suspicion must precede another leader. The gate has not seen all earlier publishes, so they
	// must have arrived before that leader has subscribed.
	suspicionLeast = 50 * time.Millisecond

	// These bound the kept publishes of one loop.
	keptBytesMax, keptMax = 8 << 20, 1 << 15

	// resendTime is the time for which a publish may be sent again. Stock clients have given up by then.
	resendTime = 5 * time.Second
	// copyMax bounds a publish with an idempotency key, and copyBytesMax those of one loop.
	copyMax, copyBytesMax = 2 << 20, 8 << 20

	// A loop looks at its queues at these intervals: while one of them waits, and otherwise. Each queue adds queueInterval.
	waitInterval, passInterval, queueInterval = 4 * time.Millisecond, 25 * time.Millisecond, 10 * time.Microsecond
	// replaysMax bounds the publishes that a loop replays in one turn.
	replaysMax = 2048
)

// Gate implements peers.Gate.
type Gate struct {
	env     *port.Env
	clock   func() time.Duration
	view    *assignment.View
	index   index
	answers answers
	alert   atomic.Int32
	waiting atomic.Int32 // queues in that state
	loops   []loop
}

// loop is the part of the gate that one loop owns.
type loop struct {
	*Gate
	core    peers.Loop // nil before the first publish
	queues  map[assignment.ID]*queue
	ordered []*queue // by age
	armed   bool     // a review will come
	full    bool     // publishers wait for Resume

	origin, lastNumber   uint64 // of idempotency keys
	kept                 int
	keptBytes, copyBytes int

	matches sublist.Result[stream]
	leaders []peers.LinkID
	_       [64]byte // keeps different loops in different cache lines
}

// New returns the gate for the streams of a view, which must still be empty. clock is a monotonic clock.
func New(env *port.Env, clock func() time.Duration, view *assignment.View) *Gate {
	g := &Gate{env: env, clock: clock, view: view, loops: make([]loop, env.Core.Loops())}
	g.index.streams = map[assignment.ID]*stream{}
	origin := env.Random()
	for i := range g.loops {
		g.loops[i] = loop{Gate: g, queues: map[assignment.ID]*queue{}, origin: origin + uint64(i)}
	}
	view.Observe(g.index.change)
	return g
}

// PeerLost reports that a server has gone down. Any goroutine may call it.
func (g *Gate) PeerLost() {
	g.alert.Add(1)
	g.env.After(alertTime, func() { g.alert.Add(-1) })
}

// Waits reports whether publishes wait for a leader. Any goroutine may call it.
func (g *Gate) Waits() bool { return g.waiting.Load() > 0 }

// Alert implements peers.Gate.
func (g *Gate) Alert() *atomic.Int32 { return &g.alert }

// Answered implements peers.Gate.
func (g *Gate) Answered(from peers.LinkID, reply []byte) bool { return g.answers.note(from, reply) }

// Guards implements peers.Gate.
func (g *Gate) Guards(loop int, account string, subject []byte) bool {
	s := g.index.find(account, subject, &g.loops[loop].matches)
	return s != nil && g.guards(s.Stream)
}

// guards reports whether all servers that may lead a stream can tell a replay from other publishes. Only routes say that.
func (g *Gate) guards(s *assignment.Stream) bool {
	own := g.view.ClusterOf(g.view.Self())
	far := func(m assignment.AssignedReplica) bool { return g.view.ClusterOf(m.Replica.Server()) != own }
	return g.env.Levels.AllHave(peers.LevelFailover) && !slices.ContainsFunc(s.Assigned, far) && !slices.ContainsFunc(s.Leaving, far)
}

// expectsLeader reports whether publishes should wait for a stream.
func (g *Gate) expectsLeader(id assignment.ID) bool {
	s := g.view.ByID(id)
	return s != nil && !g.view.Offline(s) && g.guards(s)
}

// Admit implements peers.Gate.
func (g *Gate) Admit(index int, core peers.Loop, p *peers.Publish) peers.Admission {
	l := &g.loops[index]
	s := g.index.find(p.Account, p.Subject, &l.matches)
	if s == nil || (p.Own && len(p.Reply) > 0) { // a replay of a consumer's delivery would lose the subject that the stream stores
		return peers.Unrelated
	}
	l.core, l.leaders = core, core.Leaders(l.leaders[:0], p.Place, s.pattern)
	q := l.queues[s.ID]
	if q == nil {
		if len(l.leaders) == 0 && g.view.Offline(s.Stream) {
			g.dropped(s.ID, p)
		}
		if (len(l.leaders) == 0 && !g.expectsLeader(s.ID)) || (len(l.leaders) > 0 && !(routed(l.leaders) && repeatable(s, p))) {
			return peers.Admitted
		}
		q = &queue{loop: l, id: s.ID, pattern: s.pattern, place: p.Place}
		l.queues[s.ID] = q
		l.ordered = append(l.ordered, q)
	}
	defer l.arm()
	now := g.clock()
	q.usedAt = now
	q.observe(l.leaders, now)
	if q.state == waiting {
		return q.keep(s, p)
	}
	if q.state == refusing {
		g.dropped(s.ID, p)
	}
	if q.state != refusing && routed(l.leaders) && g.env.Levels.AllHave(peers.LevelFailover) {
		if repeatable(s, p) {
			q.assignKey(p, now)
		}
		if len(q.sent) > 0 { // I5
			p.Leader = q.leader
		}
	}
	return peers.Admitted
}

// dropped reports a publish that no leader gets, unless its publisher notices that.
func (g *Gate) dropped(id assignment.ID, p *peers.Publish) {
	if s := g.view.ByID(id); s != nil && (len(p.Reply) == 0 || s.Config.NoAck) {
		g.env.Dropped(s.Account, s.Name(), "the stream has no leader")
	}
}

// routed reports whether a stream has one leader, and that is another server of this cluster.
func routed(leaders []peers.LinkID) bool {
	return len(leaders) == 1 && leaders[0] != peers.OwnServer && leaders[0] != peers.FarServer
}

// arm plans the next review, if the loop has queues.
func (l *loop) arm() {
	if l.armed || len(l.ordered) == 0 {
		return
	}
	interval := passInterval
	if slices.ContainsFunc(l.ordered, func(q *queue) bool { return q.state == waiting }) {
		interval = waitInterval
	}
	l.armed = true
	core := l.core
	earliest := l.clock() + time.Duration(len(l.ordered))*queueInterval
	due := earliest.Truncate(interval) + interval // together with the other loops and the heartbeats
	l.env.After(due-l.clock(), func() { core.Post(l.review) })
}

// review lets each queue follow its stream's leader, and removes those without work.
func (l *loop) review() {
	now := l.clock()
	budget := replaysMax
	l.ordered = slices.DeleteFunc(l.ordered, func(q *queue) bool {
		l.leaders = l.core.Leaders(l.leaders[:0], q.place, q.pattern)
		budget = q.review(l.leaders, now, budget)
		idle := q.idle(now)
		if idle {
			delete(l.queues, q.id)
		}
		return idle
	})
	if l.full && l.kept <= keptMax/2 && l.keptBytes <= keptBytesMax/2 {
		l.full = false
		l.core.Resume()
	}
	if budget <= 0 {
		l.core.Post(l.review)
		return
	}
	l.armed = false
	l.arm()
}
