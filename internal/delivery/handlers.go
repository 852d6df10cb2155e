package delivery

import (
	"bytes"
	"crypto/rand"
	"sync"
	"sync/atomic"

	"peregrine/internal/base/memory"
)

// HandlerQueue holds messages for subscriptions of the server itself, in the order of
// arrival. One goroutine runs the handlers. Handlers may wait for files or other
// goroutines, so slow ones get a queue of their own.
//
// A full queue rejects new messages. Their publishers get a "no responders" error,
// and the log tells how many messages were dropped. The same happens to messages of
// an account that has used up its share of the queue.
type HandlerQueue struct {
	hub      *Hub
	name     string // in the log
	in       *backlog
	bytes    memory.Counter
	bytesMax int64
	dropped  atomic.Int64
	running  atomic.Int32 // 1 while a handler runs

	share   int              // messages that may wait for one other account; 0: no limit
	mu      sync.Mutex       // guards waiting
	waiting map[*Account]int // messages that wait, by account; only used with a share
}

type waitingMessage struct {
	msg  *OwnedMessage
	h    *handler
	size int64
	of   *Account        // the account whose share the message uses; nil: none
	next *waitingMessage // in the backlog
}

// NewQueue starts a queue that holds at most msgsMax messages with together bytesMax
// bytes. It ends with the server. Not to be called after Shutdown has begun.
func (h *Hub) NewQueue(name string, msgsMax int, bytesMax int64) *HandlerQueue {
	return h.NewSharedQueue(name, msgsMax, bytesMax, 0)
}

// NewSharedQueue is NewQueue for messages from many accounts. At most share messages of
// one account wait at a time.
func (h *Hub) NewSharedQueue(name string, msgsMax int, bytesMax int64, share int) *HandlerQueue {
	q := &HandlerQueue{
		hub: h, name: name, in: newBacklog(msgsMax), bytesMax: bytesMax,
		share: share, waiting: make(map[*Account]int),
	}
	q.bytes.Attach(h.memory.Pool(memory.Internal))
	h.queuesMu.Lock()
	h.queues = append(h.queues, q)
	h.queuesMu.Unlock()
	h.Go(q.run)
	return q
}

// QueueStats counts the messages of a HandlerQueue.
type QueueStats struct {
	Name             string
	Waiting, Running int
}

// Queues returns the figures of all handler queues. Any goroutine may call it.
func (h *Hub) Queues() (all []QueueStats) {
	h.queuesMu.Lock()
	defer h.queuesMu.Unlock()
	for _, q := range h.queues {
		all = append(all, QueueStats{Name: q.name, Waiting: q.in.len(), Running: int(q.running.Load())})
	}
	return all
}

// Busy reports whether the queue's goroutine is in a handler.
func (q *HandlerQueue) Busy() bool { return q.running.Load() != 0 }

func (q *HandlerQueue) run() {
	for {
		select {
		case <-q.in.ready:
			d := q.in.pop()
			q.bytes.Add(-d.size)
			q.leave(d.of)
			if !d.h.l.sub.closed.Load() {
				q.running.Store(1)
				d.h.handle(d.msg)
				q.running.Store(0)
			}
		case <-q.hub.quit:
			return
		}
	}
}

// enter counts a message towards the share of acc. It returns false if the share is
// used up.
func (q *HandlerQueue) enter(acc *Account) bool {
	if acc == nil {
		return true
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.waiting[acc] == q.share {
		return false
	}
	q.waiting[acc]++
	return true
}

// limitFor returns the limit of the queue in bytes for a message that enter has counted. Half of the budget's limit is kept for
// accounts without another waiting message.
func (q *HandlerQueue) limitFor(acc *Account) int64 {
	limit := q.hub.internalBytes()
	if acc != nil {
		q.mu.Lock()
		defer q.mu.Unlock()
		if q.waiting[acc] > 1 {
			limit /= 2
		}
	}
	return min(limit, q.bytesMax)
}

// leave takes back what enter counted.
func (q *HandlerQueue) leave(acc *Account) {
	if acc == nil {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.waiting[acc]--; q.waiting[acc] == 0 {
		delete(q.waiting, acc)
	}
}

// handler receives messages for a queue.
type handler struct {
	q      *HandlerQueue
	l      *Listener
	others bool // messages of this server itself are for other receivers
	here   bool // messages that another server has handled are not for it; see handledElsewhere
	handle func(m *OwnedMessage)
}

// Listen subscribes to subject in acc, in a queue group unless group is empty. handle
// runs on q's goroutine and owns its message; it must return when the server quits.
// Messages that wait when the Listener is closed are dropped. Any goroutine.
//
// Errors: a subject that cannot be subscribed to.
func (q *HandlerQueue) Listen(acc *Account, subject, group string, handle func(m *OwnedMessage)) (*Listener, error) {
	return q.listen(acc, subject, group, &handler{handle: handle})
}

// ListenToOthers is Listen for messages that this server has not published itself. So a server that asks the others
// does not get its own answer.
func (q *HandlerQueue) ListenToOthers(acc *Account, subject, group string, handle func(m *OwnedMessage)) (*Listener, error) {
	return q.listen(acc, subject, group, &handler{handle: handle, others: true})
}

// ListenHere is Listen for messages that no other server of the cluster, and of clusters that it is connected with, has got
// before. Nor does it receive those of a hub, or of a leaf node in acc itself. So a request has one answer if all servers listen.
func (q *HandlerQueue) ListenHere(acc *Account, subject, group string, handle func(m *OwnedMessage)) (*Listener, error) {
	return q.listen(acc, subject, group, &handler{handle: handle, here: true})
}

func (q *HandlerQueue) listen(acc *Account, subject, group string, h *handler) (*Listener, error) {
	h.q = q
	h.l = &Listener{acc: acc}
	if err := h.l.open(subject, group, h); err != nil {
		return nil, err
	}
	return h.l, nil
}

// Receive implements Receiver.
func (h *handler) Receive(_ *Dispatcher, m *Message, sub *Subscription) bool {
	if sub.closed.Load() || (h.others && m.From == nil) || (h.here && handledElsewhere(m.From, h.l.acc)) {
		return false
	}
	q := h.q
	acc := h.l.acc
	var of *Account
	if q.share > 0 && m.From != nil && m.From.Account != acc {
		of = m.From.Account
	}
	if !q.enter(of) {
		return false
	}
	size := int64(len(m.Subject) + len(m.Reply) + len(m.Payload))
	// An empty queue takes a message of any size.
	if n := q.bytes.Add(size); n > q.limitFor(of) && n != size {
		q.leave(of)
		return q.full(size, m)
	}
	if !q.in.push(&waitingMessage{msg: m.copyFor(acc), h: h, size: size, of: of}) {
		q.leave(of)
		return q.full(size, m)
	}
	return true
}

// handledElsewhere reports whether a message comes from a server that has its own listeners in acc. A leaf node that is linked in
// another account may rely on the imports of its hub.
func handledElsewhere(from *Origin, acc *Account) bool {
	if from == nil {
		return false
	}
	return from.Relays || (from.Owner != nil && (from.Account == acc || from.Owner.LeadsToHub()))
}

func (q *HandlerQueue) full(size int64, m *Message) bool {
	q.bytes.Add(-size)
	if n := q.dropped.Add(1); n&(n-1) == 0 { // 1, 2, 4, …: at most one line for each doubling
		q.hub.log.Warnf("Internal queue %s is full, %d messages dropped so far, the last on %q", q.name, n, m.Subject)
	}
	return false
}

// copyFor copies a message that was delivered in acc.
func (m *Message) copyFor(acc *Account) *OwnedMessage {
	own := &OwnedMessage{Subject: string(m.Shown()), Reply: string(m.Reply), Account: acc}
	if m.From != nil {
		own.From = m.From.Account
		own.Who = m.From.Who
	}
	head, body := m.Content()
	own.Header = bytes.Clone(head)
	own.Payload = append([]byte(nil), body...)
	return own
}

// NewInbox returns a new unique subject for answers.
func NewInbox() string { return "$SYS._INBOX." + rand.Text()[:8] + "." + rand.Text() }

// Ask publishes m in acc with an inbox as its reply subject. handle receives the
// answers until the caller calls cancel. nobody, if not nil, is called if the request
// had no receiver.
func (q *HandlerQueue) Ask(acc *Account, m *OwnedMessage, handle func(*OwnedMessage), nobody func()) (cancel func(), err error) {
	m.Reply = NewInbox()
	sub, err := q.Listen(acc, m.Reply, "", handle)
	if err != nil {
		return nil, err
	}
	err = q.hub.Publish(acc, m, func(reached bool) {
		if !reached && nobody != nil {
			nobody()
		}
	})
	if err != nil {
		sub.Close()
		return nil, err
	}
	return sub.Close, nil
}
