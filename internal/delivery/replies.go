package delivery

import (
	"bytes"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/account"
	"peregrine/internal/base/base62"
	"peregrine/internal/base/memory"
)

// Bounds of a reply table.
const (
	// repliesMax bounds the requests of an account that wait for an answer. The oldest
	// one is given up for a new one.
	repliesMax    = 1 << 19
	replyStripes  = 32
	replyDigits   = 6
	replyIDs      = 62 * 62 * 62 * 62 * 62 * 62 // 62^replyDigits
	sweepShortest = 10 * time.Millisecond
	sweepLongest  = 5 * time.Second
)

// trackedMark ends the reply subject of a measured request.
const trackedMark = ".T"

// replyTable holds the requests that the services of an account have not answered. Each
// request has a reply subject _R_.<account>.<request>, which stands for the asker's
// own.
//
// Any loop adds requests and passes on answers. The lock of a stripe is held only to
// look up, add or remove one request; no function is called with it. A request belongs
// to whoever removed it from its stripe.
//
//	            expect                     answered (Singleton)
//	request ───────────────▶ in stripe ──────────────────────────▶ gone
//	                          │  ▲  │ no interest left, threshold passed,
//	    answered (Streamed) ──┘  │  │ too many, not delivered
//	              └──────────────┘  └────────────────────────────▶ gone, reported if measured
type replyTable struct {
	x      *Exchange
	prefix string // "_R_.xxxxxx."

	sub       Subscription // receives prefix + ">"
	listening sync.Once
	pulls     pullInboxes

	count    atomic.Int64
	bytes    memory.Counter                            // only under a hard limit
	stripes  atomic.Pointer[[replyStripes]replyStripe] // nil until the first request
	shortest atomic.Int64                              // the shortest threshold of a request so far, in nanoseconds
	sweeping atomic.Bool
	sweeper  *time.Timer
}

// replyStripe is one part of a table. mu guards all of it.
type replyStripe struct {
	mu             sync.Mutex
	byID           map[uint64]*pendingReply
	oldest, newest *pendingReply // ordered by the time of the request or of its last answer
}

// pendingReply is a request that waits for an answer.
type pendingReply struct {
	id         uint64
	asker      *Exchange         // the account that asks
	waits      *waiter           // the entry in the asker's index
	reply      []byte            // the asker's reply subject
	who        *account.Identity // the client that asks; anybody if there is none
	inbox      *pullInbox        // nil unless it is a pull request that may cross a link
	export     *account.ServiceExport
	charged    int64 // in replyTable.bytes
	share      bool
	sample     sampling
	deadline   int64 // in loop time
	prev, next *pendingReply
}

var pendingReplies = sync.Pool{New: func() any { return new(pendingReply) }}

// free ends a request that has left the table.
func (t *replyTable) free(p *pendingReply) {
	if p.inbox != nil {
		p.asker.waiting.pulls.Add(-1)
		t.pulls.release(t.x, p.inbox)
	}
	reply := p.reply[:0]
	if cap(reply) > roomMax {
		reply = nil
	}
	*p = pendingReply{reply: reply}
	pendingReplies.Put(p)
}

// anybody stands for a client that has not shown who it is.
var anybody = account.NewIdentity("")

// awaited describes a request to a table. reply is borrowed.
type awaited struct {
	asker  *Exchange
	reply  []byte
	export *account.ServiceExport
	share  bool
	pull   bool // see pulls.go
	sample sampling
	from   *Origin
}

// replyKey identifies a request. The zero value stands for no request.
type replyKey struct {
	table *replyTable
	id    uint64
}

// giveUp removes the request, if it still exists.
func (k replyKey) giveUp(why lostReason) {
	if k.table != nil {
		k.table.giveUp(k.id, why)
	}
}

func (t *replyTable) init(x *Exchange) {
	t.x, t.prefix = x, newReplyPrefix()
	t.sub.Via, t.sub.Subject = t, t.prefix+">"
}

// listen subscribes the table to its reply subjects, once.
func (t *replyTable) listen(d *Dispatcher) {
	t.listening.Do(func() {
		t.bytes.Attach(t.x.hub.memory.Pool(memory.OpenRequests))
		t.stripes.Store(new([replyStripes]replyStripe))
		t.sweeper = time.AfterFunc(sweepLongest, t.sweep)
		t.sub.Created = CoarseTime(d.Loop.Now())
		if err := t.x.Account.Interest.Insert(t.sub.Subject, "", 0, 1, &t.sub); err != nil {
			panic("delivery: " + err.Error()) // the prefix makes a valid subject
		}
		t.x.joined(d, &t.sub)
	})
}

// expect adds the request a to the table and replaces the reply subject of h's message.
func (t *replyTable) expect(d *Dispatcher, h *hop, a *awaited) replyKey {
	t.listen(d)
	p := pendingReplies.Get().(*pendingReply)
	p.asker, p.export, p.share, p.sample, p.who = a.asker, a.export, a.share, a.sample, anybody
	if a.from != nil && a.from.Who != nil {
		p.who = a.from.Who
	}
	p.reply = append(p.reply[:0], a.reply...)
	p.deadline = d.Loop.Now() + int64(a.export.Threshold)
	if p.sample.on {
		p.sample.begin(a.from, a.share)
	}
	if a.pull {
		p.inbox = t.pulls.acquire(d, t, a.asker, a.reply)
		a.asker.waiting.pulls.Add(1)
	}
	prefix := t.prefixOf(p)
	id := t.add(d, p, hashOfReply(a.reply))
	t.sweepAfter(a.export.Threshold)

	h.reply = append(t.appendSubject(h.reply[:0], prefix, id, a.sample.on), fastTail(a.reply)...)
	h.frame.Reply = h.reply
	return replyKey{t, id}
}

func (t *replyTable) prefixOf(p *pendingReply) string {
	if p.inbox != nil {
		return p.inbox.prefix
	}
	return t.prefix
}

// appendSubject appends the reply subject of a request, without the tokens of fast ingest.
func (t *replyTable) appendSubject(dst []byte, prefix string, id uint64, tracked bool) []byte {
	dst = base62.Append(append(dst, prefix...), replyDigits, id)
	if tracked {
		dst = append(append(append(dst, '.'), t.x.hub.node...), trackedMark...)
	}
	return dst
}

// eventsOf stands for a service whose answers are the events that other servers send about a traced request.
var eventsOf = &account.ServiceExport{Response: account.Streamed, Threshold: 30 * time.Second}

// expectEvents returns a subject that leads to dest in the account of asker until no event has come for a while.
func (t *replyTable) expectEvents(d *Dispatcher, asker *Exchange, dest string) string {
	t.listen(d)
	p := pendingReplies.Get().(*pendingReply)
	p.asker, p.export, p.who = asker, eventsOf, anybody
	p.reply = append(p.reply[:0], dest...)
	p.deadline = d.Loop.Now() + int64(eventsOf.Threshold)
	id := t.add(d, p, hashOfReply(p.reply))
	t.sweepAfter(eventsOf.Threshold)
	return string(base62.Append([]byte(t.prefix), replyDigits, id))
}

// fastTail returns the last tokens of a reply subject that belongs to fast ingest, from the dot
// before them, and nil for other reply subjects. These tokens tell a stream how the message
// belongs to its batch, so the new reply subject has them, too.
func fastTail(reply []byte) []byte {
	const mark, tokens = ".$FI", 6
	if len(reply) < len(mark) || string(reply[len(reply)-len(mark):]) != mark {
		return nil
	}
	at := len(reply)
	for range tokens {
		if at = bytes.LastIndexByte(reply[:at], '.'); at < 0 {
			return nil
		}
	}
	return reply[at:]
}

// add gives p a new id and adds it to the table and to the asker's index. Another
// goroutine may already have removed p when add returns.
func (t *replyTable) add(d *Dispatcher, p *pendingReply, hash uint64) (id uint64) {
	asker := p.asker
	for {
		id = d.Random() % replyIDs
		p.waits = asker.waiting.add(hash, replyKey{t, id})
		over, ok := t.insert(p, id)
		if over != nil {
			t.lose(over, timedOut)
		}
		if ok {
			t.shrink(id)
			return id
		}
		asker.waiting.remove(p.waits)
	}
}

// insert adds p to its stripe; ok is false if the id is taken. over is the request that
// was removed to make room, or nil.
func (t *replyTable) insert(p *pendingReply, id uint64) (over *pendingReply, ok bool) {
	s := t.stripe(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byID[id] != nil {
		return nil, false
	}
	if s.byID == nil {
		s.byID = make(map[uint64]*pendingReply)
	}
	p.id = id
	s.byID[id] = p
	s.append(p)
	if t.x.hub.memory.Hard() {
		p.charged = int64(requestBytes + cap(p.reply))
		t.bytes.Add(p.charged)
	}
	if t.count.Add(1) > t.limit() && s.oldest != p {
		over = s.oldest
		t.remove(s, over)
	}
	return over, true
}

func (t *replyTable) stripe(id uint64) *replyStripe { return &t.stripes.Load()[id%replyStripes] }

// append adds p as the newest request.
func (s *replyStripe) append(p *pendingReply) {
	p.prev, p.next = s.newest, nil
	if s.newest != nil {
		s.newest.next = p
	} else {
		s.oldest = p
	}
	s.newest = p
}

func (s *replyStripe) unlink(p *pendingReply) {
	if p.prev != nil {
		p.prev.next = p.next
	} else {
		s.oldest = p.next
	}
	if p.next != nil {
		p.next.prev = p.prev
	} else {
		s.newest = p.prev
	}
	p.prev, p.next = nil, nil
}

// remove takes p out of s. The caller holds the lock.
func (t *replyTable) remove(s *replyStripe, p *pendingReply) {
	delete(s.byID, p.id)
	s.unlink(p)
	t.count.Add(-1)
	if p.charged > 0 {
		t.bytes.Add(-p.charged)
		p.charged = 0
	}
}

// parse returns the id in a reply subject. tracked is set if the subject belongs to a
// measured request.
func (t *replyTable) parse(subject []byte) (id uint64, tracked, ok bool) {
	rest := subject[min(len(t.prefix), len(subject)):]
	if len(rest) < replyDigits {
		return 0, false, false
	}
	if id, ok = base62.Parse(rest[:replyDigits]); !ok {
		return 0, false, false
	}
	rest = rest[replyDigits:]
	if rest = rest[:len(rest)-len(fastTail(rest))]; len(rest) == 0 {
		return id, false, true
	}
	node := t.x.hub.node
	tracked = len(rest) == 1+len(node)+len(trackedMark) && rest[0] == '.' &&
		string(rest[1:1+len(node)]) == node && string(rest[1+len(node):]) == trackedMark
	return id, tracked, tracked
}

// Receive implements Receiver: m answers a request. It returns true even if the request
// does not wait any more, so the service never gets a "no responders" error.
func (t *replyTable) Receive(d *Dispatcher, m *Message, _ *Subscription) bool {
	id, tracked, ok := t.parse(m.Subject)
	reached := false
	if ok && t.count.Load() > 0 {
		if h := d.enter(m, nil); h != nil {
			reached = t.answer(d, h, m, id, tracked)
			d.leave(h)
		}
	}
	return reached || !d.tracking // a client's late answer causes no "no responders" error
}

// answer passes m on to the account that sent request id. h is the message there.
func (t *replyTable) answer(d *Dispatcher, h *hop, m *Message, id uint64, tracked bool) (reached bool) {
	p, owned, ok := t.take(d, h, id, tracked)
	if !ok {
		return false
	}
	if owned != nil {
		p.asker.waiting.remove(p.waits)
	}
	h.frame.Subject, h.export, h.crossed, h.asker = h.subject, p.export, true, p.who
	h.msg.answer = true
	var waits replyKey
	if len(m.Reply) > 0 {
		h.frame.Tail = nil
		if !bytes.HasPrefix(m.Reply, ackReply) {
			waits = p.asker.replies.expect(d, h, &awaited{
				asker: t.x, reply: m.Reply, export: p.export, share: p.share, from: m.From,
			})
		}
	}
	if p.sample.on {
		t.x.reportAnswer(&p, m.From, string(m.Subject))
	}
	if m.Trace != nil {
		h.markTraced(m, false)
	}
	reached = d.cross(h, t.x, p.asker)
	if !reached {
		waits.giveUp(noDelivery)
	}
	if owned != nil {
		t.free(owned)
	} else if !reached || m.Size == 0 {
		t.giveUp(id, complete)
	}
	return reached
}

// take looks up the request for an answer and copies the asker's reply subject to
// h.subject. It returns a copy of the request. If only one answer is allowed, take
// removes the request and returns it as owned.
func (t *replyTable) take(d *Dispatcher, h *hop, id uint64, tracked bool) (known pendingReply, owned *pendingReply, ok bool) {
	s := t.stripe(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.byID[id]
	if p == nil || p.sample.on != tracked || d.passed(p.export) {
		return known, nil, false
	}
	h.subject = append(h.subject[:0], p.reply...)
	if p.export.Response == account.Singleton {
		t.remove(s, p)
		owned = p
	} else {
		p.deadline = d.Loop.Now() + int64(p.export.Threshold)
		s.unlink(p)
		s.append(p)
	}
	return *p, owned, true
}

// lostReason says why a request gets no further answer.
type lostReason uint8

const (
	complete     lostReason = iota // it has been answered
	noDelivery                     // nobody received it
	timedOut                       // its threshold has passed
	interestLost                   // nobody listens on the reply subject
)

// giveUp removes a request, if it still exists.
func (t *replyTable) giveUp(id uint64, why lostReason) {
	s := t.stripe(id)
	s.mu.Lock()
	p := s.byID[id]
	if p != nil {
		t.remove(s, p)
	}
	s.mu.Unlock()
	if p != nil {
		t.lose(p, why)
	}
}

// giveUpIf removes a request if asker waits for its answer on reply.
func (t *replyTable) giveUpIf(id uint64, asker *Exchange, reply string) (found bool) {
	s := t.stripe(id)
	s.mu.Lock()
	p := s.byID[id]
	found = p != nil && p.asker == asker && string(p.reply) == reply
	if found {
		t.remove(s, p)
	}
	s.mu.Unlock()
	if found {
		t.lose(p, interestLost)
	}
	return found
}

// replyOf returns the asker's reply subject.
func (t *replyTable) replyOf(id uint64) (string, bool) {
	s := t.stripe(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	if p := s.byID[id]; p != nil {
		return string(p.reply), true
	}
	return "", false
}

// has reports whether a request waits for an answer.
func (t *replyTable) has(id uint64) bool {
	s := t.stripe(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byID[id] != nil
}

// lose frees a request that was removed from the table. If it has passed further imports here, those requests end with their asker.
func (t *replyTable) lose(p *pendingReply, why lostReason) {
	p.asker.waiting.remove(p.waits)
	if p.sample.on && why != complete {
		t.x.reportLoss(p, why)
	}
	if t.x.waiting.count.Load() > 0 && (why == interestLost || p.inbox != nil && why == timedOut) {
		t.x.giveUpAll(string(t.appendSubject(nil, t.prefixOf(p), p.id, p.sample.on)))
	}
	t.free(p)
}

// sweepAfter makes sure that sweep runs soon after the threshold of a request.
func (t *replyTable) sweepAfter(threshold time.Duration) {
	short := t.shortest.Load()
	sooner := (short == 0 || int64(threshold) < short) && t.shortest.CompareAndSwap(short, int64(threshold))
	if begins := !t.sweeping.Load() && t.sweeping.CompareAndSwap(false, true); begins || sooner {
		t.sweeper.Reset(t.sweepPeriod())
	}
}

func (t *replyTable) sweepPeriod() time.Duration {
	return min(max(time.Duration(t.shortest.Load())/4, sweepShortest), sweepLongest)
}

// sweep gives up the requests whose threshold has passed. It runs on a goroutine of its
// own.
func (t *replyTable) sweep() {
	select {
	case <-t.x.hub.quit:
		return
	default:
	}
	now := t.x.hub.dispatchers[0].Loop.Clock()
	stripes := t.stripes.Load()
	for i := range stripes {
		for _, p := range t.expired(&stripes[i], now) {
			t.lose(p, timedOut)
		}
	}
	if t.count.Load() > 0 {
		t.sweeper.Reset(t.sweepPeriod())
		return
	}
	t.sweeping.Store(false)
	if t.count.Load() > 0 { // a request was added meanwhile
		t.sweepAfter(time.Duration(t.shortest.Load()))
	}
}

// expired removes the requests from s whose deadline has passed.
func (t *replyTable) expired(s *replyStripe, now int64) (all []*pendingReply) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for p := s.oldest; p != nil; {
		next := p.next
		if p.deadline <= now {
			t.remove(s, p)
			all = append(all, p)
		}
		p = next
	}
	return all
}

// OpenRequest is a request that still waits for an answer.
type OpenRequest struct {
	Subject string // the reply subject in the service's account
	Account string // the account that asks
	Reply   string // the reply subject of the asker
	Share   bool   // the service learns which client asks

	Measured bool
	Header   map[string][]string // the header lines that asked for the measurement
	Latency  *account.Latency
}

// OpenRequests returns at most max requests that the account's services have not
// answered. Those for events of traces do not count. It returns nil if there never was a request.
func (x *Exchange) OpenRequests(max int) []OpenRequest {
	t := &x.replies
	stripes := t.stripes.Load()
	if stripes == nil {
		return nil
	}
	out := []OpenRequest{}
	for i := range stripes {
		s := &stripes[i]
		s.mu.Lock()
		for p := s.newest; p != nil && len(out) < max; p = p.prev {
			if p.export == eventsOf {
				continue
			}
			r := OpenRequest{Account: p.asker.Account.Name, Reply: string(p.reply), Share: p.share}
			r.Subject = string(t.appendSubject(nil, t.prefixOf(p), p.id, p.sample.on))
			if p.sample.on {
				r.Measured, r.Header, r.Latency = true, p.sample.header, p.export.Latency
			}
			out = append(out, r)
		}
		s.mu.Unlock()
	}
	return out
}
