package delivery

import (
	"bytes"
	"slices"
	"sync"
	"time"

	"peregrine/codec"
	"peregrine/loop"
	"peregrine/sublist"
)

// The servers of another cluster may not know yet that somebody here has subscribed to the reply subject
// of a request. The request therefore crosses with a longer reply subject, which names the cluster
// and the server that it comes from:
//
//	_GR_.<cluster>.<server>.<reply>
//
// Clients see only the last part. A server that delivers such a request remembers the whole subject for
// a while, and sends the answer there.
//
//	client ─ reply "in" ─▶ server ─ "_GR_.A.s.in" ═▶ other cluster ─ "in" ─▶ service
//	client ◀─ "in" ─ server ◀═ "_GR_.A.s.in" ═ other cluster ◀─ "in" ─ service

const (
	returnsMax = 1 << 16 // remembered requests of an account; the oldest is forgotten for a new one
	returnTime = 2 * time.Second
	nodeDigits = 6 // of the names of a cluster and of a server
	returnHead = len("_GR_.") + 2*(nodeDigits+1)
	clockSkew  = 1000 // ms
)

// NodeHash returns the name of a cluster or a server in reply subjects.
func NodeHash(name string) string { return sublist.Hash(name)[:nodeDigits] }

// ReturnPrefix begins the reply subjects that lead back to a server of a cluster.
func ReturnPrefix(cluster, server string) []byte {
	return []byte(string(gatewayReply) + NodeHash(cluster) + "." + NodeHash(server) + ".")
}

// CutReturn splits a subject that begins with a ReturnPrefix.
func CutReturn(subject []byte) (cluster, server, reply []byte, ok bool) {
	at := len(gatewayReply) + nodeDigits // end of the cluster's name
	if len(subject) <= returnHead || !bytes.HasPrefix(subject, gatewayReply) || subject[at] != '.' || subject[returnHead-1] != '.' {
		return nil, nil, nil, false
	}
	return subject[at-nodeDigits : at], subject[at+1 : returnHead-1], subject[returnHead:], true
}

// returnTable has the requests of other clusters in an account that were delivered recently.
type returnTable struct {
	hub  *Hub
	life time.Duration // of an entry

	mu      sync.Mutex // guards the rest; held for a step
	whole   map[string]returnEntry
	order   []returnMark // oldest first
	sweeper *time.Timer
}

type returnEntry struct {
	whole []byte
	at    int64 // loop time
}

type returnMark struct {
	reply string
	at    int64
}

// add remembers a request. Its memory is borrowed.
func (t *returnTable) add(reply, whole []byte, now int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.whole == nil {
		t.whole = make(map[string]returnEntry)
	}
	if len(t.order) == returnsMax {
		t.drop()
	}
	key := string(reply)
	if _, known := t.whole[key]; !known {
		t.hub.returning.Add(1)
	}
	t.whole[key] = returnEntry{bytes.Clone(whole), now}
	t.order = append(t.order, returnMark{key, now})
	if len(t.order) == 1 {
		t.sweepLater()
	}
}

// drop forgets the oldest request, unless it has come again since.
func (t *returnTable) drop() {
	first := t.order[0]
	t.order[0] = returnMark{}
	t.order = t.order[1:]
	if e, known := t.whole[first.reply]; known && e.at == first.at {
		delete(t.whole, first.reply)
		t.hub.returning.Add(-1)
	}
}

func (t *returnTable) sweepLater() {
	if t.sweeper == nil {
		t.sweeper = time.AfterFunc(t.life, t.sweep)
	} else {
		t.sweeper.Reset(t.life)
	}
}

// sweep forgets old requests. It runs on a goroutine of its own.
func (t *returnTable) sweep() {
	select {
	case <-t.hub.quit:
		return
	default:
	}
	now := t.hub.dispatchers[0].Loop.Clock()
	t.mu.Lock()
	defer t.mu.Unlock()
	for len(t.order) > 0 && now-t.order[0].at >= int64(t.life) {
		t.drop()
	}
	if len(t.order) > 0 {
		t.sweepLater()
		return
	}
	t.order = nil
}

// find returns the whole reply subject of a request, and when it was delivered.
func (t *returnTable) find(reply []byte, now int64) (e returnEntry, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e, ok = t.whole[string(reply)]
	return e, ok && now-e.at < int64(t.life)
}

// has is find for any goroutine.
func (t *returnTable) has(reply []byte) bool {
	if t.hub.returning.Load() == 0 {
		return false
	}
	_, ok := t.find(reply, t.hub.dispatchers[0].Loop.Clock())
	return ok
}

// take is find for a request that is answered once.
func (t *returnTable) take(reply []byte, now int64) (e returnEntry, ok bool) {
	if e, ok = t.find(reply, now); ok {
		t.mu.Lock()
		defer t.mu.Unlock()
		if _, ok = t.whole[string(reply)]; ok {
			delete(t.whole, string(reply))
			t.hub.returning.Add(-1)
		}
	}
	return e, ok
}

// SendBack sends a message to the cluster and server that subject names. It returns false if there is no path.
type SendBack func(d *Dispatcher, acc *Account, m *Message, subject []byte) bool

// sendBack sends m to another cluster if it answers a request from there. Otherwise it returns false.
func (d *Dispatcher) sendBack(acc *Account, m *Message) bool {
	x := ExchangeOf(acc)
	now := d.Loop.Now()
	if nodeOfMeasured(m.Subject) != nil {
		if e, ok := x.measured.take(m.Subject, now); ok {
			d.tellLatency(acc, m.From, m.Subject, e.at)
		}
	}
	e, ok := x.returns.find(m.Subject, now)
	return ok && d.hub.sendBack(d, acc, m, e.whole)
}

// arrived reduces the reply subject of a message from another server to the form that clients see. Other servers still get
// the whole subject.
func (d *Dispatcher) arrived(m *Message, acc *Account, r *Receivers) {
	m.cutAwaitedMark()
	if _, _, reply, ok := CutReturn(m.Reply); ok {
		m.whole = m.Reply
		m.Reply = reply
		m.Tail = nil
	}
	m.restoreShown()
	node := nodeOfMeasured(m.Reply)
	if (m.whole == nil && node == nil) || d.hub.sendBack == nil || !hasOwn(r) {
		return
	}
	if m.whole != nil {
		ExchangeOf(acc).returns.add(m.Reply, m.whole[:returnHead+len(m.Reply)], d.Loop.Now())
	}
	if node != nil && string(node) != d.hub.node {
		ExchangeOf(acc).measured.add(m.Reply, nil, d.Loop.Now())
	}
}

// hasOwn reports whether this server itself has receivers.
func hasOwn(r *Receivers) bool {
	for _, sub := range r.Plain {
		if !sub.Remote {
			return true
		}
	}
	for i := range r.Groups {
		for _, sub := range r.Groups[i].Members {
			if !sub.Remote {
				return true
			}
		}
	}
	return false
}

// RelayAnswer delivers an answer that another cluster has sent back. subject is the reply subject of the request, without
// the names in front. The message is then routed like one that was published here.
func (d *Dispatcher) RelayAnswer(o *Origin, acc *Account, f *codec.Frame, subject []byte, sh *loop.Shared) {
	d.count(o, acc, f)
	d.mapFrame = *f
	d.mapFrame.Subject = subject
	m := &d.msg
	*m = Message{Frame: &d.mapFrame, From: o, shared: sh, returned: true}
	r := d.cache.MatchInto(acc.Interest, subject, &d.scratch)
	d.arrived(m, acc, r)
	d.deliverRelayed(acc, m, r)
}

// StartsNewPath reports whether the message begins a new path through the servers: it has become a request or an answer in another
// account here, or is an answer that another cluster has sent back.
func (m *Message) StartsNewPath() bool { return m.crossed() || m.returned }

// IsRequest reports whether a service import of this server has made the message a request in another account.
func (m *Message) IsRequest() bool { return m.asks() }

// Returned reports whether another cluster has sent the message back as an answer.
func (m *Message) Returned() bool { return m.returned }

// CoarseTime converts loop time to the milliseconds of Subscription.Created, which wrap around after 49 days.
func CoarseTime(now int64) uint32 { return uint32(now / int64(time.Millisecond)) }

// ForwardAway is Forward for a link to another cluster, or to a hub of one. home is the ReturnPrefix of this
// server; nil if answers need none. subject replaces that of the message, unless it is nil.
func (d *Dispatcher) ForwardAway(to *loop.Conn, acc *Account, m *Message, subject, home []byte, e *Envelope) bool {
	f := *m.Frame
	whole := m.whole
	if subject != nil {
		m.Subject = subject
	}
	if home != nil && len(m.Reply) > 0 && whole == nil && d.fresh(acc, m.Reply) {
		d.returnRoom = append(append(d.returnRoom[:0], home...), m.Reply...)
		if m.as != nil {
			d.returnRoom = append(append(d.returnRoom, '@'), m.as...)
		}
		m.whole, m.Tail = d.returnRoom, nil
	}
	ok := d.Forward(to, m, e)
	*m.Frame = f
	m.whole = whole
	return ok
}

// ForwardFrame sends a message of another server on to a third one.
func (d *Dispatcher) ForwardFrame(to *loop.Conn, o *Origin, acc *Account, f *codec.Frame, sh *loop.Shared, e *Envelope) bool {
	d.count(o, acc, f)
	d.msg = Message{Frame: f, From: o, shared: sh}
	if !e.Reports {
		d.msg.cutAwaitedMark()
	}
	return d.Forward(to, &d.msg, e)
}

// fresh reports whether somebody here has subscribed to subject so recently that other clusters may not know of it.
func (d *Dispatcher) fresh(acc *Account, subject []byte) bool {
	now := CoarseTime(d.Loop.Now())
	recent := func(sub *Subscription) bool {
		return (!sub.Remote || sub.Distance == ViaLeaf) && isRecent(sub.Created, now)
	}
	r := d.cache.MatchInto(acc.Interest, subject, &d.recent)
	if slices.ContainsFunc(r.Plain, recent) {
		return true
	}
	for i := range r.Groups {
		if slices.ContainsFunc(r.Groups[i].Members, recent) {
			return true
		}
	}
	return false
}

// isRecent reports whether something began less than returnTime ago. Both times come from CoarseTime.
// The clocks of two loops differ a little, so it may have begun after now.
func isRecent(began, now uint32) bool {
	return now-began+clockSkew < uint32(returnTime/time.Millisecond)+clockSkew
}
