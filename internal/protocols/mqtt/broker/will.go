package broker

import (
	"time"

	"peregrine/codec/mqtt"
	"peregrine/internal/protocols/mqtt/message"
)

// A will has a record of its own, so it outlives its server, and a clean session needs no stored queue for it. The record
// looks like that of an ended session whose id no client can have, so earlier versions ignore it.
//
//	standing ─ the connection ends ─▶ waiting ─ the delay ends ─▶ fencing ─▶ sending ─▶ storing ─▶ none
//
// The last writer of the record owns the will. On a server with links, it writes the record once more before it publishes
// (fencing), which fails if another broker has taken the will. That record has a lease: the writer publishes within this time
// or not at all, and other brokers wait for longer. presence.go says when a broker takes a will.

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
	Quiet      bool            `json:"quiet,omitempty"` // a takeover drops it; only the broker sets this
}

type willPhase uint8

const (
	noWill willPhase = iota
	standing
	waiting
	fencing
	sending // the connection publishes it
	storing // its entries and its retained message are not on disk yet
)

// willState is the will of a client id, and the state of its record.
type willState struct {
	will   *Will   // nil in the phase noWill
	link   *Link   // that has brought it, or has replaced it; nil: it is from a record
	owner  *owner  // nil: this broker
	tenure *tenure // of a will without its connection; nil: none yet
	seq    uint64  // of the last record

	at      int64 // when a waiting will is due
	lease   time.Duration
	leased  int64 // of another owner: when its lease has certainly ended
	askedAt int64 // when this broker has first asked another owner for it; 0: it has not
	retryAt int64

	phase    willPhase
	recorded bool // the stream has a record with this will, so another broker may take it
	exists   bool // the stream may have a record with any will
	dirty    bool
	writing  bool
	failed   bool // the last write
	lost     bool // the message was not stored
	ousting  bool // the lease is written again when the tenure is established
	early    bool // see previewWill
}

const (
	// willLease is the first lease. It doubles while the writes take longer.
	willLease = time.Second
	// leaseMargin is the time for the messages of an owner whose lease has just ended.
	leaseMargin = time.Second
)

// storable reports whether the record of a will may have it.
func (b *Broker) storable(w *willState) bool {
	return w.will != nil && !b.settings.Streamless && (w.link == nil || !w.link.WillDenied && (w.exists || b.host.StoresWills()))
}

func (w *willState) drop() {
	w.will, w.phase, w.dirty, w.retryAt = nil, noWill, true, 0
	w.tenure, w.ousting = nil, false
}

// exchangeWill settles the will of the former connection, and stores that of l. It reports whether l may go on (I10).
func (b *Broker) exchangeWill(s *session, l *Link) bool {
	w := s.will
	if w != nil && w.phase == waiting && w.owner == nil && !s.exists {
		b.releaseWill(s)
		w = s.will
	}
	if w == nil || w.link != l {
		if w != nil && (w.owner != nil || w.phase == standing || w.phase == fencing || w.phase == sending) {
			return false
		}
		if w == nil && l.Will == nil {
			return true
		}
		if w == nil {
			w = new(willState)
		}
		if w.drop(); l.Will != nil {
			l.Will.Quiet = l.Version != mqtt.V5 && !b.settings.WillOnTakeover
			w.will, w.phase = l.Will, standing
		}
		w.link, w.recorded, w.failed, w.early, w.lease, s.will, l.bequest = l, false, false, false, 0, w, s
		b.tendWill(s)
	}
	// Without links, the answer for the session's record also covers an earlier one. If JetStream fails, the will waits in memory.
	return !w.dirty && (!w.writing || !b.settings.Linked && l.Expiry > 0) || w.failed || b.directory.failure != nil
}

// endWill decides about the will of a connection that has ended.
func (b *Broker) endWill(l *Link, f Farewell) {
	s := l.bequest
	if s == nil || s.will == nil || s.will.link != l || s.will.phase != standing {
		return
	}
	w, delay := s.will, min(l.Will.Delay, f.Expiry)
	if l.ended || b.leaving && !w.recorded {
		delay = 0
	}
	resumed := s.link != l && l.takenOver && delay > 0 // on another server
	if !f.Will || resumed || l.takenOver && l.Version != mqtt.V5 && !b.settings.WillOnTakeover {
		w.drop()
		return
	}
	w.phase, w.at, w.dirty = waiting, b.now.Nanos+int64(delay)*int64(time.Second), w.dirty || delay > 0
}

// releaseWill ends the delay of a will, because its session has ended.
func (b *Broker) releaseWill(s *session) {
	if w := s.will; w != nil && w.owner == nil && w.phase == waiting {
		w.at = b.now.Nanos
		b.tendWill(s)
	}
}

// cancelWill drops a delayed will of this server's connection, because the session goes on elsewhere.
func (b *Broker) cancelWill(s *session) {
	if w := s.will; w != nil && w.link != nil && w.phase == waiting && w.at > b.now.Nanos {
		w.drop()
	}
}

// AllowWill applies new permissions to the record of a connection's will.
func (b *Broker) AllowWill(l *Link, allowed bool) {
	if s := l.bequest; l.WillDenied == allowed {
		if l.WillDenied = !allowed; s != nil && s.will != nil && s.will.link == l {
			s.will.dirty = true
			b.tendWill(s)
		}
	}
}

// tendWill takes the next step of a will.
func (b *Broker) tendWill(s *session) {
	w := s.will
	if w == nil {
		return
	}
	usable := b.streams.ready || b.settings.Streamless
	if !usable && (w.link == nil || w.recorded) { // a later record may replace this one
		b.wakeIn(s, openDelay)
		return
	}
	if w.owner != nil && !b.seize(s, w) {
		return
	}
	if w.phase == waiting && w.at > b.now.Nanos {
		b.wakeAt(s, w.at)
	} else if w.phase == waiting {
		w.phase, w.lease, w.dirty = fencing, max(w.lease, willLease), w.dirty || b.settings.Linked
	}
	if w.phase == fencing && (!b.settings.Linked || !w.recorded || s.next != nil && b.directory.failure != nil) {
		b.sendWill(s, w)
	} else if w.phase == fencing {
		b.previewWill(w)
	}
	if w.ousting && b.establish(w.tenure) {
		w.ousting, w.dirty = false, true
	}
	switch {
	case w.writing:
	case !w.dirty && w.phase == noWill:
		s.will = nil
	case !w.dirty:
	case w.retryAt > b.now.Nanos || !usable:
		b.wakeAt(s, max(w.retryAt, b.now.Nanos+int64(openDelay)))
	default:
		b.writeWill(s, w)
	}
}

func (b *Broker) writeWill(s *session, w *willState) {
	rec := &record{ID: willPrefix + s.id, Writer: b.boot, Server: b.settings.ServerName, Ended: true}
	var body []byte
	if w.dirty = false; b.storable(w) {
		will := *w.will
		if rec.Will = &will; w.link != nil {
			will.Delay = min(will.Delay, w.link.Expiry)
		}
		if w.phase != standing {
			rec.Due = b.now.UnixMillis + max(w.at-b.now.Nanos, 0)/int64(time.Millisecond)
		}
		if w.phase >= fencing {
			rec.Lease = w.lease.Milliseconds()
		}
		if body = encoded(rec); !b.fits(len(body)) {
			b.complain("store a will", errTooLarge)
			rec.Will, rec.Due, rec.Lease, body = nil, 0, 0, nil
		}
	} else if w.will != nil && !w.link.WillDenied {
		b.presence.unstored = true
	}
	if rec.Will == nil && !w.exists {
		b.tendWill(s)
		return
	}
	if body == nil {
		body = encoded(rec)
	}
	w.writing, w.exists = true, true
	link, sent := w.link, b.now.Nanos
	done := func(err error) {
		if w.writing = false; s.will == w {
			b.willWritten(s, w, rec, link, sent, err)
			b.advance(s)
		}
	}
	if b.settings.Linked {
		b.replaceRecord(keyOf(rec.ID), &w.seq, rec, body, func() bool { return s.will == w }, done)
	} else {
		b.overwriteRecord(keyOf(rec.ID), rec, body, func(_ uint64, err error) { done(err) })
	}
}

// willWritten takes the answer to the write of rec, which has begun at the time sent for the will of a link.
func (b *Broker) willWritten(s *session, w *willState, rec *record, link *Link, sent int64, err error) {
	fence := rec.Lease > 0 && w.phase == fencing && w.link == link
	switch {
	case err == errOutdated && w.recorded && w.seq == 0: // another broker has removed the record long ago
		b.loseWill(s)
	case err == errOutdated:
		w.dirty = true
	case err != nil:
		b.complain("store a will", err)
		w.dirty, w.failed, w.retryAt = true, true, b.now.Nanos+int64(retryDelay)
		if fence && refused(err) { // the record is still this broker's
			b.sendWill(s, w)
		}
	default:
		w.exists, w.failed, w.recorded = rec.Will != nil, false, rec.Will != nil && w.link == link
		switch {
		case !fence || w.ousting:
		case w.link == nil && (w.tenure == nil || w.tenure.fenced):
			// Only now is it certain that the former owner does not publish the will, which a fence would suppress.
			w.tenure, w.ousting = b.beginTenure(s.key, nil), true
		case b.now.Nanos-sent < int64(w.lease):
			b.sendWill(s, w)
		default:
			w.lease, w.dirty = min(2*w.lease, repeatTime), true
		}
	}
}

// previewWill tells the clients of a leaf node without its hub about a will that cannot be fenced. It stores nothing, because
// the device may have moved to the hub.
func (b *Broker) previewWill(w *willState) {
	if w.early || w.link == nil || w.link.WillDenied || b.settings.Replicated || b.host.Interested([]byte(b.settings.APIPrefix+"INFO")) {
		return
	}
	w.early = true
	if m, ok := b.host.WillMessage(w.will, b.streams.messages.id); ok {
		b.host.Publish(&m, 0)
	}
}

// sendWill publishes a will.
func (b *Broker) sendWill(s *session, w *willState) {
	if w.phase, w.lost = sending, false; w.link != nil {
		w.link.Peer.PublishWill()
		return
	}
	// The link stands for the former connection in the writes.
	w.phase, w.link = storing, &Link{User: w.will.User, Expiry: w.will.Delay, bequest: s, closed: true, gone: true, unanswered: 1}
	l, will := w.link, w.will
	if t := w.tenure; t != nil {
		l.tenure, t.link, w.tenure, w.ousting = t, l, nil, false
	}
	j := &Job{QoS: will.QoS, done: func(err error) {
		l.unanswered--
		b.willJobFinished(l, err)
	}}
	b.begin(j)
	var ok bool
	if j.Message, ok = b.host.WillMessage(will, b.streams.messages.id); ok {
		j.tenure, j.Message.Header = l.tenure, message.WithRank(j.Message.Header, b.rankOf(l.tenure))
		if will.Retain {
			b.retain(j, l)
		}
		if will.QoS > 0 {
			b.storeForKept(j)
		}
		b.host.Publish(&j.Message, 0)
	}
	b.finish(j, nil)
}

// WillPublished reports that the broker and the subscribers have the will of a link. The next connection of its session waits
// for that, so its first message follows the will (I10).
func (b *Broker) WillPublished(l *Link) {
	if s := l.bequest; s.will != nil && s.will.link == l && s.will.phase == sending {
		s.will.phase = storing
		b.willJobFinished(l, nil)
		b.advance(s)
	}
}

// willJobFinished removes the record of a will when its message is stored, or publishes the will again.
func (b *Broker) willJobFinished(l *Link, err error) {
	s := l.bequest
	if s == nil || s.will == nil || s.will.link != l || s.will.phase < sending {
		return
	}
	w := s.will
	if w.lost = w.lost || err != nil && err != errTooLarge && !refused(err); w.phase == sending || l.unanswered > 0 {
		return
	}
	if w.lost && w.recorded {
		w.phase, w.at = waiting, b.now.Nanos
		if l.Peer == nil || l.tenure.lost() || err == errFenced { // the next attempt needs a new tenure
			w.link = nil
		}
	} else {
		w.drop()
	}
	b.releaseTenure(l.tenure)
	b.wakeAt(s, b.now.Nanos)
}

// applyWill takes the record of a will that another broker has written, or an earlier run of this server.
func (b *Broker) applyWill(s *session, seq uint64, rec *record, writer *owner) {
	defer b.advance(s)
	if w := s.will; w != nil {
		switch {
		case seq <= w.seq:
			return
		case rec.Will == nil && w.link != nil && !w.recorded: // this broker has a newer will
			w.seq = seq
			return
		}
		b.loseWill(s)
	}
	if rec.Will == nil {
		return
	}
	w := &willState{will: rec.Will, seq: seq, phase: standing, recorded: true, exists: true}
	if s.will = w; rec.Due != 0 {
		w.phase, w.at = waiting, b.now.Nanos+min(max(rec.Due-b.now.UnixMillis, 0), Forever*1000)*int64(time.Millisecond)
	} else {
		b.noteClaim(s)
	}
	if b.inherits(rec) && (rec.Server != "" || !b.settings.Linked) {
		w.orphan(b.now.Nanos)
		return
	}
	if w.owner, writer.wills = writer, writer.wills+1; rec.Lease > 0 {
		w.at, w.leased = b.now.Nanos, b.now.Nanos+min(rec.Lease, repeatTime.Milliseconds())*int64(time.Millisecond)+int64(leaseMargin)
	}
	b.startPresence()
}

// orphan begins the delay of a will whose connection has ended with its server.
func (w *willState) orphan(now int64) {
	if w.phase == standing {
		w.phase, w.at, w.dirty = waiting, now+int64(w.will.Delay)*int64(time.Second), w.will.Delay > 0
	}
}

// loseWill forgets a will, because its record is another one now. A connection that still has it is closed (I11).
func (b *Broker) loseWill(s *session) {
	w := s.will
	if s.will = nil; w.owner != nil {
		w.owner.wills--
	}
	if l := w.link; l != nil && l != s.next {
		l.fenced = true
		b.displace(l)
	}
}

// forgetWillRecord keeps only the wills of this server's connections, because the stream of the records has gone.
func (b *Broker) forgetWillRecord(s *session) {
	switch w := s.will; {
	case w == nil:
	case w.link == nil || w.link.Peer == nil:
		b.loseWill(s)
	default:
		s.will = &willState{will: w.will, link: w.link, phase: w.phase, at: b.now.Nanos}
		b.wakeAt(s, b.now.Nanos)
	}
}
