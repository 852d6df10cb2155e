package broker

import (
	"time"

	"peregrine/codec/mqtt"
	"peregrine/internal/protocols/mqtt/message"
)

// A will has a record of its own, so it outlives its server, and a clean session needs no stored queue for it. The record
// looks like that of an ended session whose id no client can have, so earlier versions ignore it.
//
//	armed ─ the connection ends ─▶ waiting ─ the delay ends ─▶ confirming ─▶ sending ─▶ storing ─▶ none
//
// The last writer of the record owns the will. On a server with links, it writes the record once more before it publishes
// (confirming), which fails if another broker has taken the will. That record has a time limit: the writer publishes within it
// or not at all, and other brokers wait for longer. liveness.go says when a broker takes a will.

// willPrefix precedes the client id in the id of a will's record.
const willPrefix = "\x00"

// Will is the message that the server publishes for a client that has not said DISCONNECT. It is part of the stored records.
type Will struct {
	Subject    string          `json:"subject"` // before mappings
	Payload    []byte          `json:"payload,omitempty"`
	Properties mqtt.Properties `json:"properties,omitempty"`
	User       string          `json:"user,omitempty"`
	Delay      uint32          `json:"delay,omitempty"` // seconds
	QoS        uint8           `json:"qos"`
	Retain     bool            `json:"retain,omitempty"`
}

type willPhase uint8

const (
	noWill willPhase = iota
	armed
	waiting
	confirming
	sending // the connection publishes it
	storing // its entries and its retained message are not on disk yet
)

// wills stores and publishes the wills. It owns session.will.
type wills struct {
	*env
	broker    *Broker
	directory *directory
	liveness  *liveness
	retention *retention
	scheduler *scheduler
	streams   *streams
	leases    *leases
}

// willState is the will of a client id, and the state of its record.
type willState struct {
	will  *Will   // nil in the phase noWill
	conn  *Conn   // that has brought it, or has replaced it; nil: it is from a record
	owner *remote // nil: this broker
	lease *lease  // of a will without its connection; nil: none yet
	seq   uint64  // of the last record

	at            int64         // when a waiting will is due
	within        time.Duration // the time limit of the next record
	reservedUntil int64         // of another owner: when its time limit has certainly passed
	askedAt       int64         // when this broker has first asked another owner for it; 0: it has not
	retryAt       int64

	phase     willPhase
	recorded  bool // the stream has a record with this will, so another broker may take it
	exists    bool // the stream may have a record with any will
	dirty     bool
	writing   bool
	failed    bool // the last write
	lost      bool // the message was not stored
	acquiring bool // the record is written again when the lease is held
	early     bool // the clients of this leaf node were told while the hub was unreachable
}

const (
	// publishTime is the first time limit. It doubles while the writes take longer.
	publishTime = time.Second
	// publishMargin is the time for the messages of an owner whose time limit has just passed.
	publishMargin = time.Second
)

// storable reports whether the record of a will may have it.
func (ws *wills) storable(w *willState) bool {
	return w.will != nil && !ws.settings.Streamless && (w.conn == nil || !w.conn.WillDenied)
}

func (w *willState) drop() {
	w.will = nil
	w.phase = noWill
	w.dirty = true
	w.retryAt = 0
	w.lease = nil
	w.acquiring = false
}

// delayedWill is a will whose delay a CONNECT has interrupted. The delay goes on if that CONNECT fails.
type delayedWill struct {
	will  *Will
	at    int64
	epoch uint32 // of the session
}

// needsStreams reports whether c is refused without JetStream.
func (c *Conn) needsStreams(s *session) bool { return c.Expiry > 0 || s.stored }

// exchange settles the will of the former connection, and stores that of c. It reports whether c may go on (I10).
func (ws *wills) exchange(s *session, c *Conn) bool {
	w := s.will
	if w != nil && w.phase == waiting && w.owner == nil && !s.exists {
		ws.release(s)
		w = s.will
	}
	if w != nil && ws.cannotBeFenced(w) && !c.needsStreams(s) { // otherwise the will has to stay due
		ws.publishLive(w)
		w.drop()
	}
	if w == nil || w.conn != c {
		if w != nil && (w.owner != nil || w.phase == armed || w.phase == confirming || w.phase == sending) {
			return false
		}
		if w == nil && c.Will == nil {
			return true
		}
		if w == nil {
			w = new(willState)
		}
		if w.phase == waiting && ws.storable(w) {
			c.formerWill = &delayedWill{w.will, w.at, s.epoch}
		}
		w.drop()
		if c.Will != nil {
			w.will = c.Will
			w.phase = armed
		}
		w.conn = c
		w.recorded = false
		w.failed = false
		w.early = false
		w.within = 0
		s.will = w
		c.willSession = s
		ws.advance(s)
	}
	// Without links, the answer for the session's record also covers an earlier one. If JetStream fails, the will waits in memory.
	return (!w.dirty && (!w.writing || (!ws.settings.Linked && c.Expiry > 0))) || w.failed || ws.directory.failure != nil
}

// end decides about the will of a connection that has ended.
func (ws *wills) end(c *Conn, d Disconnect) {
	s := c.willSession
	if s != nil && c.formerWill != nil && !c.accepted {
		ws.restore(s, c)
	}
	if s == nil || s.will == nil || s.will.conn != c || s.will.phase != armed {
		return
	}
	w := s.will
	delay := min(c.Will.Delay, d.Expiry)
	if c.ended || (ws.broker.leaving && !w.recorded) {
		delay = 0
	}
	resumed := s.conn != c && c.takenOver && delay > 0 // on another server
	if !d.Will || resumed {
		w.drop()
		return
	}
	w.phase = waiting
	w.at = ws.now.Nanos + int64(delay)*int64(time.Second)
	w.dirty = w.dirty || delay > 0
}

// restore continues the delay of the will that c has replaced, unless the client has connected again since.
func (ws *wills) restore(s *session, c *Conn) {
	if !s.exists || s.epoch != c.formerWill.epoch || (s.will != nil && s.will.conn != c) || (s.conn != nil && s.conn != c) {
		return
	}
	if s.will == nil {
		s.will = new(willState)
	}
	w := s.will
	w.drop()
	w.will = c.formerWill.will
	w.at = c.formerWill.at
	w.phase = waiting
	w.conn = nil
	w.recorded = w.exists || ws.settings.Linked // so that it is published only after a write, with a lease
}

// release ends the delay of a will, because its session has ended.
func (ws *wills) release(s *session) {
	if w := s.will; w != nil && w.owner == nil && w.phase == waiting {
		w.at = ws.now.Nanos
		ws.advance(s)
	}
}

// cancel drops a delayed will of this server's connection, because the session goes on elsewhere.
func (ws *wills) cancel(s *session) {
	if w := s.will; w != nil && w.conn != nil && w.phase == waiting && w.at > ws.now.Nanos {
		w.drop()
	}
}

// AllowWill applies new permissions to the record of a connection's will.
func (b *Broker) AllowWill(c *Conn, allowed bool) {
	s := c.willSession
	if c.WillDenied == allowed {
		c.WillDenied = !allowed
		if s != nil && s.will != nil && s.will.conn == c {
			s.will.dirty = true
			b.wills.advance(s)
		}
	}
}

// advance takes the next step of a will.
func (ws *wills) advance(s *session) {
	w := s.will
	if w == nil {
		return
	}
	usable := ws.streams.ready || ws.settings.Streamless
	if !usable && (w.conn == nil || w.recorded) { // a later record may replace this one
		ws.scheduler.wakeIn(s, openDelay)
		return
	}
	if w.owner != nil && !ws.takeOver(s, w) {
		return
	}
	if w.phase == waiting && w.at > ws.now.Nanos {
		ws.scheduler.wakeAt(s, w.at)
	} else if w.phase == waiting {
		w.phase = confirming
		w.within = max(w.within, publishTime)
		w.dirty = w.dirty || ws.settings.Linked
	}
	urgent := s.next != nil && ws.directory.failure != nil && !ws.cannotBeFenced(w)
	if w.phase == confirming && (!ws.settings.Linked || !w.recorded || urgent) {
		ws.publishNow(s, w)
	} else if w.phase == confirming {
		ws.preview(w)
	}
	if w.acquiring && ws.leases.acquire(w.lease) {
		w.acquiring, w.dirty = false, true
	}
	switch {
	case w.writing:
	case !w.dirty && w.phase == noWill:
		s.will = nil
	case !w.dirty:
	case w.retryAt > ws.now.Nanos || !usable:
		ws.scheduler.wakeAt(s, max(w.retryAt, ws.now.Nanos+int64(openDelay)))
	default:
		ws.write(s, w)
	}
}

func (ws *wills) write(s *session, w *willState) {
	rec := &record{ID: willPrefix + s.id, Writer: ws.boot, Server: ws.settings.ServerName, Ended: true}
	var body []byte
	w.dirty = false
	if ws.storable(w) {
		will := *w.will
		rec.Will = &will
		if w.conn != nil {
			will.Delay = min(will.Delay, w.conn.Expiry)
		}
		if w.phase != armed {
			rec.Due = ws.now.UnixMillis + max(w.at-ws.now.Nanos, 0)/int64(time.Millisecond)
		}
		if w.phase >= confirming {
			rec.Within = w.within.Milliseconds()
		}
		if body = encoded(rec); !ws.fits(len(body)) {
			ws.complain("store a will", errTooLarge)
			rec.Will = nil
			rec.Due = 0
			rec.Within = 0
			body = nil
		}
	}
	if rec.Will == nil && !w.exists {
		ws.advance(s)
		return
	}
	if body == nil {
		body = encoded(rec)
	}
	w.writing, w.exists = true, true
	conn := w.conn
	sent := ws.now.Nanos
	done := func(err error) {
		w.writing = false
		if s.will == w {
			ws.written(s, w, rec, conn, sent, err)
			ws.broker.advance(s)
		}
	}
	if ws.settings.Linked {
		ws.directory.replaceRecord(keyOf(rec.ID), &w.seq, rec, body, func() bool { return s.will == w }, done)
	} else {
		ws.directory.overwriteRecord(keyOf(rec.ID), rec, body, func(_ uint64, err error) { done(err) })
	}
}

// written takes the answer to the write of rec, which has begun at the time sent for the will of a connection.
func (ws *wills) written(s *session, w *willState, rec *record, conn *Conn, sent int64, err error) {
	confirms := rec.Within > 0 && w.phase == confirming && w.conn == conn
	switch {
	case err == errOutdated && w.recorded && w.seq == 0: // another broker has removed the record long ago
		ws.lose(s)
	case err == errOutdated:
		w.dirty = true
	case err != nil:
		ws.complain("store a will", err)
		w.dirty = true
		w.failed = true
		w.retryAt = ws.now.Nanos + int64(retryDelay)
		if confirms && refused(err) { // the record is still this broker's
			ws.publishNow(s, w)
		}
	default:
		w.exists = rec.Will != nil
		w.failed = false
		w.recorded = rec.Will != nil && w.conn == conn
		switch {
		case !confirms || w.acquiring:
		case w.conn == nil && (w.lease == nil || w.lease.fenced()):
			// Only now is it certain that the former owner does not publish the will, which a fence would suppress.
			w.lease = ws.leases.begin(s.key, nil)
			w.acquiring = true
		case ws.now.Nanos-sent < int64(w.within):
			ws.publishNow(s, w)
		default:
			w.within = min(2*w.within, repeatTime)
			w.dirty = true
		}
	}
}

// preview tells the clients of a leaf node without its hub about a will that cannot be fenced. It stores nothing, because
// the device may have moved to the hub.
func (ws *wills) preview(w *willState) {
	if w.early || w.conn == nil || w.conn.WillDenied || ws.settings.Replicated || ws.host.Interested([]byte(ws.settings.APIPrefix+"INFO")) {
		return
	}
	w.early = true
	ws.publishLive(w)
}

// cannotBeFenced reports whether a due will from a record has no fencing token, and JetStream does not answer. A later connection on
// another server would not fence the writes of such a will, so they could follow its messages (I13).
func (ws *wills) cannotBeFenced(w *willState) bool {
	cutOff := ws.settings.Linked && ws.directory.failure != nil
	hasToken := w.lease != nil && w.lease.token != 0
	return cutOff && w.phase == confirming && w.conn == nil && !hasToken
}

// publishLive publishes a will without storing it. It is not retained, and persistent sessions do not get it.
func (ws *wills) publishLive(w *willState) {
	if m, ok := ws.host.WillMessage(w.will, ws.streams.messages.id); ok {
		ws.host.Publish(&m, 0)
	}
}

// publishNow publishes a will.
func (ws *wills) publishNow(s *session, w *willState) {
	w.phase = sending
	w.lost = false
	if w.conn != nil {
		w.conn.Peer.PublishWill()
		return
	}
	// This Conn stands for the former connection in the writes.
	w.phase = storing
	w.conn = &Conn{User: w.will.User, Expiry: w.will.Delay, willSession: s, closed: true, gone: true, unanswered: 1}
	c := w.conn
	will := w.will
	if l := w.lease; l != nil {
		c.lease = l
		l.conn = c
		w.lease = nil
		w.acquiring = false
	}
	j := &Job{QoS: will.QoS, done: func(err error) {
		c.unanswered--
		ws.jobFinished(c, err)
	}}
	ws.broker.begin(j)
	var ok bool
	if j.Message, ok = ws.host.WillMessage(will, ws.streams.messages.id); ok {
		j.lease = c.lease
		j.Message.Header = message.WithFencingToken(j.Message.Header, ws.leases.tokenOf(c.lease))
		if will.Retain {
			ws.retention.retain(j, c)
		}
		if will.QoS > 0 {
			ws.broker.storeForKept(j)
		}
		if will.QoS == 0 {
			ws.host.Publish(&j.Message, 0)
		} else if ws.host.DeliverWill(j) {
			j.waits++
		}
	}
	ws.broker.finish(j, nil)
}

// WillPublished reports that the broker and the subscribers have the will of a connection. The next connection of its session waits
// for that, so its first message follows the will (I10).
func (b *Broker) WillPublished(c *Conn) {
	if s := c.willSession; s.will != nil && s.will.conn == c && s.will.phase == sending {
		s.will.phase = storing
		b.wills.jobFinished(c, nil)
		b.advance(s)
	}
}

// jobFinished removes the record of a will when its message is stored, or publishes the will again.
func (ws *wills) jobFinished(c *Conn, err error) {
	s := c.willSession
	if s == nil || s.will == nil || s.will.conn != c || s.will.phase < sending {
		return
	}
	w := s.will
	w.lost = w.lost || temporary(err)
	if w.phase == sending || c.unanswered > 0 {
		return
	}
	if w.lost && w.recorded {
		w.phase = waiting
		w.at = ws.now.Nanos
		if c.Peer == nil || c.lease.fenced() || err == errFenced { // the next attempt needs a new lease
			w.conn = nil
		}
	} else {
		w.drop()
	}
	ws.leases.release(c.lease)
	ws.scheduler.wakeAt(s, ws.now.Nanos)
}

// apply takes the record of a will that another broker has written, or an earlier run of this server.
func (ws *wills) apply(s *session, seq uint64, rec *record, writer *remote) {
	defer ws.broker.advance(s)
	if w := s.will; w != nil {
		switch {
		case seq <= w.seq:
			return
		case rec.Will == nil && w.conn != nil && !w.recorded: // this broker has a newer will
			w.seq = seq
			return
		}
		ws.lose(s)
	}
	if rec.Will == nil {
		return
	}
	w := &willState{will: rec.Will, seq: seq, phase: armed, recorded: true, exists: true}
	s.will = w
	if rec.Due != 0 {
		w.phase = waiting
		w.at = ws.now.Nanos + min(max(rec.Due-ws.now.UnixMillis, 0), Forever*1000)*int64(time.Millisecond)
	} else {
		ws.broker.noteRemoteConnect(s)
	}
	if ws.directory.inherits(rec) && (rec.Server != "" || !ws.settings.Linked) {
		w.orphan(ws.now.Nanos)
		return
	}
	w.owner = writer
	writer.wills++
	if rec.Within > 0 {
		w.at = ws.now.Nanos
		w.reservedUntil = ws.now.Nanos + min(rec.Within, repeatTime.Milliseconds())*int64(time.Millisecond) + int64(publishMargin)
	}
	ws.liveness.start()
}

// orphan begins the delay of a will whose connection has ended with its server.
func (w *willState) orphan(now int64) {
	if w.phase == armed {
		w.phase = waiting
		w.at = now + int64(w.will.Delay)*int64(time.Second)
		w.dirty = w.will.Delay > 0
	}
}

// lose forgets a will, because its record is another one now. A connection that still has it is closed (I11).
func (ws *wills) lose(s *session) {
	w := s.will
	s.will = nil
	if w.owner != nil {
		w.owner.wills--
	}
	if c := w.conn; c != nil && c != s.next {
		c.fenced = true
		c.displace(false)
	}
}

// forgetRecord keeps only the wills of this server's connections, because the stream of the records has gone.
func (ws *wills) forgetRecord(s *session) {
	switch w := s.will; {
	case w == nil:
	case w.conn == nil || w.conn.Peer == nil:
		ws.lose(s)
	default:
		s.will = &willState{will: w.will, conn: w.conn, phase: w.phase, at: ws.now.Nanos}
		ws.scheduler.wakeAt(s, ws.now.Nanos)
	}
}

// takeOver makes the will of another broker this one's, if the time has come. The next write of the record confirms that.
func (ws *wills) takeOver(s *session, w *willState) bool {
	now := ws.now.Nanos
	r := w.owner
	switch {
	case s.next == nil && (!r.gone || ws.broker.leaving):
		w.askedAt = 0
		return false
	case s.next != nil && ws.directory.failure != nil && s.next.needsStreams(s): // the will stays with its owner
		ws.broker.refuseNext(s, mqtt.ServerUnavailable, "the session cannot be stored")
		return false
	case s.next != nil && ws.directory.failure != nil: // clients of QoS 0 are served without JetStream
		w.drop()
	case w.reservedUntil > now:
		ws.scheduler.wakeAt(s, w.reservedUntil)
		return false
	case w.phase == armed && !ws.liveness.quiet(r) && (w.askedAt == 0 || now-w.askedAt < int64(yieldTime)):
		if w.retryAt <= now {
			w.askedAt = earlier(w.askedAt, now)
			w.retryAt = now + int64(beatInterval/4)
			ws.directory.tell(&announcement{ID: s.id, Owner: r.boot, Seq: w.seq, Clean: s.next != nil && s.next.CleanStart})
		}
		ws.scheduler.wakeAt(s, w.retryAt)
		return false
	default:
		w.orphan(now)
	}
	w.owner = nil
	w.retryAt = 0
	r.wills--
	return true
}

// yield ends the connection whose will has a record up to seq, because its client has connected to another server.
func (ws *wills) yield(s *session, seq uint64, clean bool) {
	if w := s.will; w != nil && w.owner == nil && w.conn != nil && w.phase == armed && w.seq <= seq {
		w.conn.handOver(clean)
	}
}

// wakeEach wakes the sessions whose wills due chooses.
func (ws *wills) wakeEach(due func(*willState) bool) {
	for _, s := range ws.broker.sortedSessions() {
		if s.will != nil && due(s.will) {
			ws.scheduler.wakeAt(s, ws.now.Nanos)
		}
	}
}
