package delivery

import (
	"bytes"
	"cmp"

	"peregrine/codec"
	"peregrine/internal/seams/peers"
	"peregrine/loop"
	"peregrine/sublist"
)

const (
	// lendMin is the shortest tail, in bytes, that is written to the socket directly
	// from the read buffer, without a copy.
	lendMin = 4 << 10
	// shareMin is the smallest payload, in bytes, that is copied once for all
	// receivers, if the bytes after the subject cannot be sent unchanged.
	shareMin = 4 << 10
	// copyMax is the longest tail, in bytes, that is copied behind its head. A longer
	// one is queued by reference if it is in a Shared.
	copyMax = 2 << 10
	// wideMin is the number of receivers from which they share a message of any length:
	// room in the queue of each would cost more memory than the processor's cache has.
	wideMin = 64
	// tailMin is the shortest tail, in bytes, that receivers with different heads share.
	tailMin = 512
	// headExtra is room for the verb, blanks, sizes and line ends of a head, in bytes.
	headExtra = 48
)

// Message is a published message on its way to its receivers. Receivers borrow it.
type Message struct {
	*codec.Frame
	From   *Origin      // nil if the server itself published the message
	as     []byte       // see Shown; nil if it equals Subject
	shared *loop.Shared // contains Payload and Tail, or nil
	own    bool         // shared was made for this message
	hop    *hop         // the last account boundary that the message passed; nil before the first
	Trace  *Trace       // nil: the message is not traced
	answer bool         // somebody else has chosen the subject, so the message must not command JetStream
	stray  bool         // see Stray
	mapped bool         // by RelayMapped
	// whole is the reply subject for other servers, if it leads back to another cluster; else nil.
	whole    []byte
	returned bool // see StartsNewPath
	stamped  bool // see offerGet
	skipped  bool // a subscriber will never get this message, see NoteTooLarge
	denied   bool // permissions have withheld a consumer's message from a subscriber
	filtered bool // they have done so since the subscription began, see noteDenied
	copied   bool // a message of the server itself has several receivers
	awaited  bool // it has arrived with awaitedMark
	noStatus bool // see NoStatus
	// groupsOnly is set if the message has arrived with GroupsOnlyMark.
	groupsOnly bool
	choice     choice // set only if a mapping or a service import has given the message its subject
	// See offerToGroup.
	avoided, lastResort bool
	marking             *marking   // nil: streams treat the message as usual
	among               *Receivers // all subscriptions that match, see bypasses; may be nil
}

// Shown returns the subject that clients see. It differs from Subject for messages that a
// stream delivers: they are sent to a subject of the consumer, but show the subject under
// which they were stored.
func (m *Message) Shown() []byte {
	if m.as != nil {
		return m.as
	}
	return m.Subject
}

// share copies the payload once, so that receivers can refer to the copy.
func (m *Message) share() {
	sh := loop.NewShared(len(m.Payload))
	m.Payload = sh.Bytes()[:copy(sh.Bytes(), m.Payload)]
	m.shared, m.own = sh, true
}

var crlf = []byte("\r\n")

// deliverAll offers the message to every plain subscription of r and to one member of
// each queue group. It reports whether any subscription took it.
func (d *Dispatcher) deliverAll(m *Message, r *Receivers) (reached bool) {
	fan := d.fan
	d.once.end() // a message that is still being delivered may have led to m
	d.fan = len(r.Plain)
	m.among = r
	switch {
	case m.groupsOnly:
		reached = d.deliverGroupsOnly(m, r)
	case m.Trace != nil:
		reached = d.deliverAllTraced(m, r)
	default:
		for i, sub := range r.Plain {
			d.fetch(r.Plain, i)
			if d.deliver(m, sub) {
				reached = true
			}
		}
		if len(r.Groups) > 0 && d.deliverGroups(m, r.Groups) {
			reached = true
		}
	}
	d.fan = fan
	d.once.end()
	if len(d.ends) > 0 {
		d.endMessage(m)
	}
	return reached
}

func (d *Dispatcher) deliverGroup(m *Message, g *sublist.Group[Subscription]) bool {
	if g.Name == peers.GetQueue && d.offerGet(m, g) {
		return true
	}
	if d.Groups != nil {
		return d.Groups(m, g, (*Dispatcher).offerToGroup)
	}
	return d.offerToGroup(m, g) || (m.choice == chosen && d.passOn(m, g))
}

// offerToMembers offers the message to the members of a queue group, beginning with a
// random one, until one takes it. Members outside of this cluster come last, and those in
// other clusters after those behind leaf nodes. The server's own member of peers.RequestQueue
// is the only one to get a message of that group.
func (d *Dispatcher) offerToMembers(m *Message, g *sublist.Group[Subscription]) bool {
	n := len(g.Members)
	if n == 0 {
		return false
	}
	if g.Name == peers.RequestQueue {
		for _, sub := range g.Members {
			if sub.Client == nil && !sub.Remote {
				return d.offer(m, sub)
			}
		}
	}
	at := g.Pick(d.Random())
	if g.Members[at].Distance > Near {
		at = d.nearMember(g, at)
	}
	far := false
	for range n {
		if sub := g.Members[at]; sub.Distance > Near {
			far = true
		} else if d.offer(m, sub) {
			return true
		}
		if at++; at == n {
			at = 0
		}
	}
	return far && d.deliverFar(m, g)
}

// nearMember returns the index of a random member in this cluster, or at if there is none.
func (d *Dispatcher) nearMember(g *sublist.Group[Subscription], at int) int {
	near := 0
	for _, sub := range g.Members {
		if sub.Distance == Near {
			near++
		}
	}
	if near == 0 {
		return at
	}
	skip := int(d.Random() % uint64(near))
	for i, sub := range g.Members {
		if sub.Distance > Near {
			continue
		}
		if skip == 0 {
			return i
		}
		skip--
	}
	return at
}

// deliverFar offers the message to the members outside of this cluster.
func (d *Dispatcher) deliverFar(m *Message, g *sublist.Group[Subscription]) bool {
	n, at := len(g.Members), g.Pick(d.Random())
	clusters := false
	for i := range n {
		switch sub := g.Members[(at+i)%n]; sub.Distance {
		case ViaLeaf:
			if d.offer(m, sub) {
				return true
			}
		case ViaGateway:
			clusters = true
		}
	}
	return clusters && d.deliverToCluster(m, g)
}

// Distanced is implemented by receivers in other clusters.
type Distanced interface {
	Receiver
	// RoundTrip returns how long an answer from there takes, in nanoseconds.
	RoundTrip() int64
}

// deliverToCluster offers the message to the other clusters that have members, the nearest one first.
func (d *Dispatcher) deliverToCluster(m *Message, g *sublist.Group[Subscription]) bool {
	last, lastAt := int64(-1), 0
	for {
		next, nextAt := int64(-1), 0
		for i, sub := range g.Members {
			if sub.Distance != ViaGateway {
				continue
			}
			rtt := sub.Via.(Distanced).RoundTrip()
			if cmp.Or(cmp.Compare(rtt, last), cmp.Compare(i, lastAt)) <= 0 {
				continue // this cluster has had its offer
			}
			if next < 0 || rtt < next {
				next = rtt
				nextAt = i
			}
		}
		if next < 0 {
			return false
		}
		if d.offer(m, g.Members[nextAt]) {
			return true
		}
		last, lastAt = next, nextAt
	}
}

// deliver queues the message for one subscription and reports whether the subscription
// took it.
func (d *Dispatcher) deliver(m *Message, sub *Subscription) bool {
	to := sub.Client
	if to == nil {
		return d.receive(m, sub)
	}
	if &to.Origin == m.From && !to.Echo {
		return false
	}
	g := sub.guard.Load()
	if g != nil && !d.passes(g, m, sub) {
		if d.tracking {
			d.noteDenied(g, m, sub)
		}
		return false
	}
	if d.output.paced && !d.pace(m, sub) {
		return false
	}
	last, ok := sub.admit()
	if !ok {
		return false
	}
	if last {
		d.expire(sub)
	}
	q := d.Loop.Queue(to.Conn, len(m.Subject)+len(m.as)+len(sub.SID)+len(m.Reply)+len(m.Payload)+headExtra)
	if q == nil {
		return false
	}
	n := m.Size
	headers := m.HeaderLen > 0 && to.Headers.Load()
	if m.asks() {
		n = d.queueAsked(q, m, sub)
	} else if m.Tail != nil && (m.HeaderLen <= 0 || headers) {
		if !copyOnce(d.fan, 0, q) || !d.queueOnce(q, m, sub) {
			d.queueTail(q, m, sub)
		}
	} else {
		n = d.queueWhole(q, m, sub.SID, headers)
	}
	if g != nil && g.answers != nil && len(m.Reply) > 0 {
		d.noteReply(g, m, to)
	}
	q.Msgs++
	q.Payload += int64(n)
	d.tally.outMsgs++
	d.tally.outBytes += int64(n)
	if d.Trace {
		d.traceDelivery(m, sub, headers)
	}
	return true
}

// copyOnce reports whether length bytes are copied once for all plain receivers, fan in
// number, and not into the queue of each. q is the queue of one of them.
func copyOnce(fan, length int, q *loop.Queue) bool {
	return fan > 1 && (length >= shareMin || fan >= wideMin || q.Behind())
}

// refers reports whether b, the end of m, is queued by refer instead of being copied to q.
func (d *Dispatcher) refers(q *loop.Queue, m *Message, b []byte) bool {
	return len(b) > copyMax && (m.shared != nil || d.lends(q, b))
}

// lends reports whether lending b saves a copy. It does not if the only receiver gathers its output for TLS anyway.
func (d *Dispatcher) lends(q *loop.Queue, b []byte) bool {
	return len(b) >= lendMin && d.Loop.MayLend(b) && (d.fan > 1 || !q.Gathers(len(b)))
}

// refer queues line, which is from Reserve, and then b without a copy.
func (d *Dispatcher) refer(q *loop.Queue, m *Message, line, b []byte) {
	d.Loop.Commit(q, line)
	if m.shared != nil {
		d.Loop.AppendShared(q, m.shared, b)
	} else {
		d.Loop.Lend(q, b)
	}
}

// queueTail queues "<verb> <subject> <sid> " and the bytes that followed the
// subject in the publish.
func (d *Dispatcher) queueTail(q *loop.Queue, m *Message, sub *Subscription) {
	refer := d.refers(q, m, m.Tail)
	if sub.prefix != "" && m.HeaderLen <= 0 && !refer {
		d.Loop.AppendPair(q, sub.prefix, m.Tail)
		return
	}
	room := len(m.Subject) + len(sub.SID) + headExtra
	if !refer {
		room += len(m.Tail)
	}
	b := d.Loop.Reserve(q, room)
	if m.HeaderLen > 0 {
		b = append(b, 'H')
	}
	b = sub.appendHead(b, m)
	if !refer {
		d.Loop.Commit(q, append(b, m.Tail...))
		return
	}
	d.refer(q, m, b, m.Tail)
}

// once is an encoded message that several receivers share. It is used for receivers
// that are far behind, so that their queues do not contain one copy each.
type once struct {
	shared *loop.Shared // nil if the message is not encoded yet
	bytes  []byte
	head   int // length of the head, which comes before the tail
}

// end releases the message.
func (o *once) end() {
	if o.shared != nil {
		o.shared.Release()
		o.shared = nil
	}
}

// queueOnce queues m by reference to a shared copy. It returns false, and queues
// nothing, if m is too small or too large for that, or if queueTail queues it by reference
// anyway.
func (d *Dispatcher) queueOnce(q *loop.Queue, m *Message, sub *Subscription) bool {
	if m.shared != nil || len(m.Tail) >= lendMin && !q.FarBehind() {
		return false
	}
	d.plainHead(m, sub)
	if len(d.head)+len(m.Tail) > pageShare {
		return false
	}
	o := &d.once
	switch {
	case o.shared == nil:
		o.head = len(d.head)
		o.shared, o.bytes = d.Loop.Share(o.head + len(m.Tail))
		o.shared.Retain()
		copy(o.bytes[copy(o.bytes, d.head):], m.Tail)
	case !bytes.Equal(o.bytes[:o.head], d.head):
		if len(m.Tail) < tailMin {
			return false
		}
		d.Loop.Append(q, d.head)
		d.Loop.AppendShared(q, o.shared, o.bytes[o.head:])
		return true
	}
	d.Loop.AppendShared(q, o.shared, o.bytes)
	return true
}

// appendHead appends "MSG subject sid ".
func (sub *Subscription) appendHead(b []byte, m *Message) []byte {
	if sub.prefix != "" {
		return append(b, sub.prefix...)
	}
	return append(append(append(b, "MSG "...), m.Subject...), sub.middle...)
}

// queueWhole encodes the line from its parts, because the publish was not in canonical
// form or the receiver does not understand headers. It returns the number of payload
// bytes sent.
func (d *Dispatcher) queueWhole(q *loop.Queue, m *Message, sid string, headers bool) int {
	payload := m.Payload
	if m.HeaderLen > 0 && !headers {
		payload = payload[m.HeaderLen:]
	}
	subject := m.Shown()
	size := len(subject) + len(sid) + len(m.Reply) + len(m.HdrToken) + len(m.SizeToken) + headExtra
	refer := d.refers(q, m, payload)
	room := size
	if !refer {
		room += len(payload) + len(crlf)
	}
	b := d.Loop.Reserve(q, room)
	switch {
	case headers:
		b = codec.AppendHMsgHeadToken(b, subject, []byte(sid), m.Reply, m.HdrToken, m.SizeToken)
	case m.HeaderLen > 0:
		b = codec.AppendMsgHead(b, subject, []byte(sid), m.Reply, len(payload))
	default:
		b = codec.AppendMsgHeadToken(b, subject, []byte(sid), m.Reply, m.SizeToken)
	}
	if refer {
		d.refer(q, m, b, payload)
		d.Loop.Append(q, crlf)
	} else {
		b = append(b, payload...)
		d.Loop.Commit(q, append(b, crlf...))
	}
	return len(payload)
}

// messageEnd is a function that runs after m was offered to all receivers.
type messageEnd struct {
	m *Message
	f func()
}

// AtMessageEnd runs f after m was offered to all matching subscriptions in this
// account. A Receiver calls it from Receive. For instance, a link that stands for
// several subscribers records each of them in Receive, and sends the message once in f.
// f must not publish.
func (d *Dispatcher) AtMessageEnd(m *Message, f func()) { d.ends = append(d.ends, messageEnd{m, f}) }

// endMessage runs the functions that wait for the end of m. They are at the end of the
// list. The functions before them wait for the end of another message, which has led
// to m across an account boundary.
func (d *Dispatcher) endMessage(m *Message) {
	for n := len(d.ends) - 1; n >= 0 && d.ends[n].m == m; n-- {
		f := d.ends[n].f
		d.ends[n] = messageEnd{}
		d.ends = d.ends[:n]
		f()
	}
}

// traceDelivery logs a message that was queued for a client.
func (d *Dispatcher) traceDelivery(m *Message, sub *Subscription, headers bool) {
	c := sub.Client
	payload, headerLen := m.Payload, 0
	var line []byte
	switch {
	case m.asks():
		head, body := m.Content()
		if !c.Headers.Load() {
			head = nil
		}
		if head != nil {
			line = append(line, 'H')
		}
		line, payload = appendSizes(sub.appendHead(line, m), m.Reply, len(head), len(head)+len(body)), append(bytes.Clone(head), body...)
	case headers:
		headerLen = m.HeaderLen
		line = codec.AppendHMsgHeadToken(nil, m.Shown(), []byte(sub.SID), m.Reply, m.HdrToken, m.SizeToken)
	case m.HeaderLen > 0:
		payload = payload[m.HeaderLen:]
		line = codec.AppendMsgHead(nil, m.Shown(), []byte(sub.SID), m.Reply, len(payload))
	default:
		line = codec.AppendMsgHeadToken(nil, m.Shown(), []byte(sub.SID), m.Reply, m.SizeToken)
	}
	c.Tracef("->> [%s]", line[:len(line)-len(crlf)])
	if shown := d.Traced(payload, headerLen); len(shown) > 0 {
		c.Tracef("->> MSG_PAYLOAD: [%q]", shown)
	}
}

// Traced returns the part of a payload that the log may show. headerLen is the length
// of its header block.
func (d *Dispatcher) Traced(payload []byte, headerLen int) []byte {
	if !d.noBodies {
		return payload
	}
	// Leave out the line ends after the last header and after the block.
	return payload[:max(0, headerLen-2*len(crlf))]
}
