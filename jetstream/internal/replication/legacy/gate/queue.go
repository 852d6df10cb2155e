package gate

import (
	"bytes"
	"slices"
	"sync"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/base/fastpath"
	"peregrine/jetstream/internal/state/assignment"
)

type state uint8

const (
	passing    state = iota
	suspecting       // passing, but the leader has stopped answering
	waiting          // until the queue is empty again
	refusing         // the wait is over, and there is still no leader
)

// queue is the state of one stream on one loop.
type queue struct {
	*loop
	id      assignment.ID
	pattern string
	place   any

	state  state
	since  time.Duration // the beginning of the wait or the suspicion
	usedAt time.Duration // the last publish
	held   []*message    // kept publishes, oldest first

	leader  peers.LinkID // has got the publishes in sent
	term    uint64       // of that leader, or an earlier one
	sent    []*message   // publishes with an idempotency key, oldest first; some may have their answer
	pruneAt int          // the length of sent at which all answered publishes leave it

	answeredAt time.Duration // the last answer, or the first publish that awaits one
	aloneAt    time.Duration // the last time at which leader was the only one
}

// message is the copy of a publish.
type message struct {
	peers.Publish
	data   []byte
	sentAt time.Duration
	answer awaited
}

const (
	// messageBytes is the size of a message without its data, for limits.
	messageBytes = 256
	// spareMax bounds the data that a free message keeps.
	spareMax = 64 << 10
)

var messages = sync.Pool{New: func() any { return new(message) }}

func sizeOf(p *peers.Publish) int {
	return messageBytes + len(p.Subject) + len(p.Reply) + len(p.Header) + len(p.Payload)
}

func newMessage(p *peers.Publish) *message {
	m := messages.Get().(*message)
	m.Publish = *p
	m.data = slices.Grow(m.data[:0], sizeOf(p)-messageBytes)
	for _, part := range [...]*[]byte{&m.Subject, &m.Reply, &m.Header, &m.Payload} {
		from := len(m.data)
		m.data = append(m.data, *part...)
		*part = m.data[from:]
	}
	return m
}

func (m *message) free() {
	if cap(m.data) <= spareMax {
		*m = message{data: m.data}
		messages.Put(m)
	}
}

// repeatable reports whether a publish has exactly one answer, which the next leader can give from its sequence alone.
func repeatable(s *stream, p *peers.Publish) bool {
	return len(p.Reply) > 0 && !s.forbidden.Has(fastpath.Resend) && sizeOf(p) <= copyMax &&
		!bytes.HasSuffix(p.Reply, []byte(".$FI")) && !bytes.Contains(p.Header, []byte("Nats-Batch-"))
}

// alerts reports whether a queue in this state has to see all publishes.
func (s state) alerts() bool { return s == waiting || s == suspecting }

func (q *queue) enter(next state) {
	if q.state == waiting {
		q.waiting.Add(-1)
	}
	if next == waiting {
		q.waiting.Add(1)
	}
	if q.state.alerts() {
		q.alert.Add(-1)
	}
	q.state = next
	if next.alerts() {
		q.alert.Add(1)
	}
}

// observe follows the leaders of a queue that does not wait.
func (q *queue) observe(leaders []peers.LinkID, now time.Duration) {
	switch {
	case q.state == waiting, q.state == refusing && len(leaders) == 0:
	case len(leaders) == 0 && q.expectsLeader(q.id):
		q.enter(waiting)
		q.since = now
	case len(leaders) == 0:
		q.forgetSent()
		q.enter(refusing)
	case len(leaders) == 1 && leaders[0] == q.leader:
		q.aloneAt = now
		if q.state == refusing {
			q.enter(passing)
		}
	case q.state == suspecting && q.aloneAt-q.since >= suspicionLeast && q.expectsLeader(q.id) && !slices.Contains(leaders, peers.FarServer):
		// Other servers have found the leader silent before this one. The new leader has no later publish (I5).
		q.enter(waiting)
		q.since = now
	default:
		// Without a wait in between, the new leader may have later publishes already.
		q.enter(passing)
		q.forgetSent()
		q.leader = leaders[0]
		q.term = uint64(q.view.Term(q.id))
	}
}

// suspect begins or ends the suspicion of a leader.
func (q *queue) suspect(now time.Duration) {
	switch stalled := len(q.sent) > 0 && now-q.answeredAt >= suspectTime; {
	case q.state == passing && stalled:
		q.enter(suspecting)
		q.since = now
	case q.state == suspecting && !stalled:
		q.enter(passing)
	}
}

// keep takes a publish that has to wait.
func (q *queue) keep(s *stream, p *peers.Publish) peers.Admission {
	overflows := q.kept >= 2*keptMax || q.keptBytes >= 2*keptBytesMax
	if overflows && p.Sender == nil { // a sender waits already, and its last messages are in memory anyway
		q.dropped(q.id, p)
		return peers.Refused
	}
	m := newMessage(p)
	m.NoResponders = p.NoResponders && !s.Config.NoAck // else the publisher awaits the answer of a subscriber
	q.held = append(q.held, m)
	q.kept, q.keptBytes = q.kept+1, q.keptBytes+sizeOf(p)
	if q.kept < keptMax && q.keptBytes < keptBytesMax {
		return peers.Kept
	}
	q.full = true
	return peers.KeptFull
}

// assignKey gives a publish an idempotency key and copies it, if there is room.
func (q *queue) assignKey(p *peers.Publish, now time.Duration) {
	if len(q.sent) >= q.pruneAt || !q.sent[len(q.sent)-1].answer.open() {
		q.prune(now)
	}
	if q.copyBytes+sizeOf(p) > copyBytesMax {
		return
	}
	answer, ok := q.answers.await(p.Reply, q.lastNumber+1)
	if !ok {
		return
	}
	if len(q.sent) == 0 {
		q.answeredAt = now
	}
	q.lastNumber++
	p.IdempotencyKey = peers.IdempotencyKey{Origin: q.origin, Number: q.lastNumber}
	m := newMessage(p)
	m.sentAt = now
	m.answer = answer
	q.sent = append(q.sent, m)
	q.copyBytes += sizeOf(p)
}

// prune drops the copies that have their answer or are too old.
func (q *queue) prune(now time.Duration) {
	q.sent = slices.DeleteFunc(q.sent, func(m *message) bool {
		answered := !m.answer.open()
		if answered {
			q.answeredAt = now
		}
		over := answered || now-m.sentAt > resendTime
		if over {
			q.dropCopy(m)
		}
		return over
	})
	q.pruneAt = 2 * len(q.sent)
}

func (q *queue) dropCopy(m *message) {
	m.answer.forget()
	q.copyBytes -= sizeOf(&m.Publish)
	m.free()
}

func (q *queue) forgetSent() {
	for _, m := range q.sent {
		q.dropCopy(m)
	}
	q.sent = nil
	q.pruneAt = 0
}

// review ends a wait if it can. It replays at most budget kept publishes, and returns the rest of the budget.
func (q *queue) review(leaders []peers.LinkID, now time.Duration, budget int) int {
	q.prune(now)
	q.observe(leaders, now)
	if q.state != waiting {
		q.suspect(now)
		return budget
	}
	pattern := q.pattern
	next := passing
	switch {
	case len(leaders) > 1 && len(q.sent) > 0 && slices.Contains(leaders, q.leader) && now-q.since < waitMax:
		return budget // the former leader will answer, or go
	case len(leaders) > 0:
		// A leader that was only silent still has the publishes in its route.
		if !slices.Contains(leaders, q.leader) && q.env.Levels.AllHave(peers.LevelFailover) {
			budget -= q.sendAgain()
		}
	case now-q.since < waitMax && q.expectsLeader(q.id):
		return budget
	default:
		pattern = ""
		next = refusing
	}
	q.forgetSent()
	n := min(len(q.held), max(budget, 0))
	for _, m := range q.held[:n] {
		if next == refusing {
			q.dropped(q.id, &m.Publish)
		}
		q.core.Replay(&m.Publish, pattern)
		q.kept, q.keptBytes = q.kept-1, q.keptBytes-sizeOf(&m.Publish)
		m.free()
	}
	clear(q.held[:n])
	if q.held = q.held[n:]; len(q.held) == 0 {
		q.held = nil
		q.usedAt = now
		q.enter(next)
	}
	return budget - n
}

// sendAgain passes the publishes without an answer to the new leader, and returns their number.
func (q *queue) sendAgain() (n int) {
	for _, m := range q.sent {
		if m.answer.repeat(q.leader) {
			m.IdempotencyKey.Again = true
			m.IdempotencyKey.Term = q.term
			m.NoResponders = false // the former leader may have stored it
			// Older releases do not record refusals, so only a missing answer shows that there was none.
			m.NeedsLocalReply = !q.env.Levels.AllHave(peers.LevelVersion03)
			q.core.Replay(&m.Publish, q.pattern)
			n++
		}
	}
	return n
}

// idle reports whether the queue may end. A refusing queue stays while publishes come, so that they do not wait again.
func (q *queue) idle(now time.Duration) bool {
	if q.state == refusing {
		return now-q.usedAt > waitMax
	}
	return q.state == passing && len(q.sent) == 0 && now-q.usedAt > passInterval
}
