package broker

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"peregrine/codec/mqtt"
	"peregrine/internal/protocols/mqtt/message"
	"peregrine/jetstream/api"
)

// directory follows the stream of sessions. Every server knows the filters of all stored sessions, so the
// server of a publisher stores their entries (I1), and a CONNECT needs no read.
type directory struct {
	synced  uint64 // all records up to this sequence have been applied
	syncing bool
	again   bool          // something has happened since the read began
	waiting []func(error) // for the next read
	foreign int           // sessions with another owner

	doubted bool  // events have arrived since the last read of whenCurrent began
	awaited bool  // an event waits for that read
	failure error // of the last read, until JetStream answers again
	pollAt  int64 // of the next read on a server with links; 0: none

	announcements string // the subject
	stops         []func()
}

// announcement tells other servers about a client without a stored session. Without an id, it is a heartbeat.
type announcement struct {
	ID     string `json:"id"`
	Writer string `json:"writer"`
	At     int64  `json:"at"` // Unix milliseconds
	// Owner is asked to end the connection whose will has a record up to the sequence Seq.
	Owner string `json:"owner,omitempty"`
	Seq   uint64 `json:"seq,omitempty"`
}

// follow subscribes to the news of the present stream of sessions.
func (b *Broker) follow() {
	d, st := &b.directory, &b.streams.sessions
	for _, stop := range d.stops {
		stop()
	}
	d.synced, d.announcements = 0, "$MQTT."+st.id+".connect"
	d.stops = []func(){b.host.Listen(st.republished + "*"), b.host.Listen(d.announcements)}
}

// Arrived reports that the events of the next calls have arrived by now.
func (b *Broker) Arrived() { b.directory.doubted = b.settings.Linked }

// outdated reports whether another server may have stored a record before the present event, and its news may be missing.
func (b *Broker) outdated() bool { return b.directory.doubted && b.streams.ready }

// whenCurrent reads the missing records, and continues the present event with f. All events before the next Arrived
// share the read. While JetStream does not answer, events do not wait for it, so that clients of QoS 0 are served.
func (b *Broker) whenCurrent(f func(error)) {
	d := &b.directory
	if d.failure != nil {
		if !d.syncing {
			b.sync(nil)
		}
		f(d.failure)
		return
	}
	d.awaited = true
	b.sync(func(err error) {
		d.awaited, d.doubted = false, err != nil
		f(err)
	})
}

// news takes a republished record.
func (b *Broker) news(m *message.Message) {
	switch seq, _, _ := origin(m.Header); {
	case seq <= b.directory.synced:
	case seq == b.directory.synced+1 && b.streams.ready:
		b.apply(seq, m.Payload)
	default:
		b.sync(nil)
	}
}

// sync reads the records that this server has not seen. done may be nil; it runs after a read that begins now or later.
func (b *Broker) sync(done func(error)) {
	d := &b.directory
	if done != nil {
		d.waiting = append(d.waiting, done)
	}
	if d.again = d.syncing; !d.syncing {
		waiting := d.waiting
		d.syncing, d.waiting = true, nil
		b.readRecords(waiting)
	}
}

func (b *Broker) readRecords(waiting []func(error)) {
	d, st := &b.directory, b.streams.sessions
	each := func(seq uint64, m *message.Message) {
		if seq > d.synced && st.id == b.streams.sessions.id {
			b.apply(seq, m.Payload)
		}
	}
	b.fetch(st.name, api.MsgGetRequest{Seq: d.synced + 1, Batch: stepSessions}, each, func(pending uint64, err error) {
		if err == nil && pending > 0 {
			b.readRecords(waiting)
			return
		}
		if d.syncing = false; b.settings.Linked {
			d.pollAt = b.now.Nanos + int64(pollInterval)
		}
		if err == errTimeout || err == errNoResponders {
			d.failure = err
		}
		if d.again {
			b.sync(nil)
		}
		for _, done := range waiting {
			done(err)
		}
	})
}

// apply takes the next record of the stream.
func (b *Broker) apply(seq uint64, body []byte) {
	b.directory.synced = seq
	if b.wrote(body) {
		return
	}
	var rec record
	if err := json.Unmarshal(body, &rec); err != nil || rec.ID == "" {
		b.host.Warnf("MQTT in account %q: record %d of stream %s is damaged and is ignored", b.settings.Account, seq, b.streams.sessions.name)
		return
	}
	o := b.hear(rec.Writer)
	if id, ok := strings.CutPrefix(rec.ID, tenurePrefix); ok && rec.Tenure != nil {
		b.applyTenure(id, seq, rec.Tenure)
		return
	}
	if name, ok := strings.CutPrefix(rec.ID, brokerPrefix); ok {
		b.challenged(name)
		return
	}
	if id, ok := strings.CutPrefix(rec.ID, willPrefix); ok {
		b.applyWill(b.session(id), seq, &rec, o)
		return
	}
	s := b.session(rec.ID)
	defer b.advance(s)
	if seq <= s.saving.seq {
		return
	}
	if s.saving.seq = seq; rec.Ended && !s.stored {
		return
	}
	b.surrender(s, rec.Ended || rec.Expiry == 0 && rec.Left != 0)
	if rec.Left == 0 && !rec.Ended {
		b.cancelWill(s)
		b.noteClaim(s)
	}
	if !rec.Change {
		b.keepFilters(s, rec.Filters)
	} else if s.former != nil { // the session has not ended after all
		for _, sub := range *s.former {
			b.setFilter(s, sub)
		}
	}
	s.former, s.clean = nil, rec.Clean
	s.setDenied(rec.Denied)
	if s.exists, s.stored = !rec.Ended, !rec.Ended; rec.Ended {
		return
	}
	s.expiry, s.left, s.crashed = rec.Expiry, rec.Left, rec.Left == 0
	own := b.inherits(&rec)
	if b.setForeign(s, !own); !own {
		s.owner = o
	} else if s.left == 0 {
		s.left = b.now.UnixMillis
	}
	for _, text := range rec.Dropped {
		b.dropFilter(s, text)
	}
	for _, sub := range rec.Filters {
		b.setFilter(s, sub)
	}
	b.scheduleExpiry(s)
}

// inherits reports whether a record belongs to an earlier run of this server: it is read at the start, and has the same name.
func (b *Broker) inherits(rec *record) bool {
	return !b.settings.Linked || !b.streams.ready && rec.Server == b.settings.ServerName
}

// wrote reports whether this broker has written a record. A quote within a client id is escaped, so the id cannot match.
func (b *Broker) wrote(body []byte) bool {
	_, rest, _ := bytes.Cut(body, []byte(`","writer":"`))
	_, ok := cutPrefix(rest, b.boot)
	return ok
}

// surrender gives up all that this server knows about the progress of a session, because another server has changed
// or ended the session.
func (b *Broker) surrender(s *session, ended bool) {
	if l := s.next; l != nil && l.recorded {
		b.refuseNext(s, mqtt.SessionTakenOver, takenOver)
	}
	switch l := s.link; {
	case l == nil:
	case l.accepted || l.recorded || s.next != nil:
		l.ended, l.fenced = ended, true
		b.displace(l)
		b.detach(s)
	default: // the CONNECT begins again
		b.detach(s)
		s.next, l.session = l, s
	}
	if ended {
		b.releaseWill(s)
	} else if f := s.flight; f != nil && s.stored { // the new owner need not repeat what the client has acknowledged here
		f.trim()
		f.urgent = false
		b.purgeFinished(s)
	}
	s.erasing = false
	b.forgetProgress(s)
}

// announce tells other servers that the client of s is connected here.
func (b *Broker) announce(s *session) {
	if b.settings.Linked {
		b.tell(&announcement{ID: s.id, At: b.now.UnixMillis})
	}
}

func (b *Broker) tell(a *announcement) {
	a.Writer = b.boot
	b.publish([]byte(b.directory.announcements), nil, nil, encoded(a), 0)
}

// announced closes the older connection of a client that has connected to another server.
func (b *Broker) announced(body []byte) {
	var a announcement
	if b.wrote(body) || json.Unmarshal(body, &a) != nil {
		return
	}
	b.hear(a.Writer)
	switch s := b.sessions[keyOf(a.ID)]; {
	case s == nil:
	case a.Owner == b.boot:
		b.yield(s, a.Seq)
	case s.link != nil && s.link.since <= a.At:
		b.displace(s.link)
	}
}

// forgetAll drops all sessions, because their streams have gone.
func (b *Broker) forgetAll() {
	for _, s := range b.sortedSessions() {
		if l := s.link; l != nil {
			b.close(l, mqtt.ServerUnavailable, "the stream of the session was deleted")
			b.detach(s)
		}
		b.refuseNext(s, mqtt.ServerUnavailable, "the stream of the session was deleted")
		b.forgetWillRecord(s)
		b.dropFilters(s)
		b.forgetProgress(s)
		if s.exists, s.stored, s.erasing = false, false, false; s.will == nil {
			b.remove(s)
		}
	}
	for _, list := range b.tenures.byKey { // a CONNECT that waits needs a rank of the new stream
		for _, t := range list {
			t.fenced = t.phase != held
		}
	}
	b.tenures = tenures{}
	b.retention.ranks.Reset()
	b.abandonRequests()
}

func (b *Broker) sortedSessions() []*session {
	return slices.SortedFunc(maps.Values(b.sessions), func(s, t *session) int { return cmp.Compare(s.key, t.key) })
}
