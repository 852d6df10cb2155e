package broker

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"

	"peregrine/codec"
	"peregrine/codec/mqtt"
	"peregrine/internal/protocols/mqtt/message"
	"peregrine/jetstream/api"
)

// directory follows the stream of sessions. Every server knows the filters of all stored sessions, so the
// server of a publisher stores their entries (I1), and a CONNECT needs no read.
type directory struct {
	*env
	broker   *Broker
	requests *requests
	streams  *streams

	synced  uint64 // all records up to this sequence have been applied
	syncing bool
	again   bool          // something has happened since the read began
	waiting []func(error) // for the next read
	foreign int           // sessions with another owner

	stale   bool  // events have arrived since the last read of whenCurrent began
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
	Clean bool   `json:"clean,omitempty"` // the client has asked for a clean start; earlier versions neither send nor read it
	// Behind asks the other brokers to pause their publishers, see lag.go.
	Behind bool `json:"behind,omitempty"`
}

// follow subscribes to the republished records of the present stream of sessions.
func (dir *directory) follow() {
	st := &dir.streams.sessions
	for _, stop := range dir.stops {
		stop()
	}
	dir.synced = 0
	dir.announcements = "$MQTT." + st.id + ".connect"
	dir.stops = []func(){dir.host.Listen(st.republished + "*"), dir.host.Listen(dir.announcements),
		dir.host.Listen(dir.announcements + "." + dir.boot)}
}

// Arrived reports that the events of the next calls have arrived by now.
func (b *Broker) Arrived() { b.directory.stale = b.settings.Linked }

// outdated reports whether another server may have stored a record before the present event, and its republished copy may be missing.
func (dir *directory) outdated() bool { return dir.stale && dir.streams.ready }

// whenCurrent reads the missing records, and continues the present event with f. All events before the next Arrived
// share the read. While JetStream does not answer, events do not wait for it, so that clients of QoS 0 are served.
func (dir *directory) whenCurrent(f func(error)) {
	if dir.failure != nil {
		if !dir.syncing {
			dir.sync(nil)
		}
		f(dir.failure)
		return
	}
	dir.awaited = true
	dir.sync(func(err error) {
		dir.awaited, dir.stale = false, err != nil
		f(err)
	})
}

// takeRepublished takes a republished record.
func (dir *directory) takeRepublished(m *message.Message) {
	switch seq, _, _ := origin(m.Header); {
	case seq <= dir.synced:
	case seq == dir.synced+1 && dir.streams.ready:
		dir.broker.apply(seq, m.Payload)
	default:
		dir.sync(nil)
	}
}

// sync reads the records that this server has not seen. done may be nil; it runs after a read that begins now or later.
func (dir *directory) sync(done func(error)) {
	if done != nil {
		dir.waiting = append(dir.waiting, done)
	}
	dir.again = dir.syncing
	if !dir.syncing {
		waiting := dir.waiting
		dir.syncing = true
		dir.waiting = nil
		dir.readRecords(waiting)
	}
}

func (dir *directory) readRecords(waiting []func(error)) {
	st := dir.streams.sessions
	each := func(seq uint64, m *message.Message) {
		if seq > dir.synced && st.id == dir.streams.sessions.id {
			dir.broker.apply(seq, m.Payload)
		}
	}
	dir.requests.fetch(st.name, api.MsgGetRequest{Seq: dir.synced + 1, Batch: stepSessions}, each, func(pending uint64, err error) {
		if err == nil && pending > 0 {
			dir.readRecords(waiting)
			return
		}
		dir.syncing = false
		if dir.settings.Linked {
			dir.pollAt = dir.now.Nanos + int64(pollInterval)
		}
		if err == errTimeout || err == errNoResponders {
			dir.failure = err
		}
		if dir.again {
			dir.sync(nil)
		}
		for _, done := range waiting {
			done(err)
		}
	})
}

// apply takes the next record of the stream.
func (b *Broker) apply(seq uint64, body []byte) {
	b.directory.synced = seq
	if b.directory.wrote(body) {
		return
	}
	var rec record
	if err := json.Unmarshal(body, &rec); err != nil || rec.ID == "" {
		b.host.Warnf("MQTT in account %q: record %d of stream %s is damaged and is ignored", b.settings.Account, seq, b.streams.sessions.name)
		return
	}
	r := b.liveness.hear(rec.Writer)
	if id, ok := strings.CutPrefix(rec.ID, leasePrefix); ok && rec.Lease != nil {
		b.leases.apply(id, seq, rec.Writer, rec.Lease)
		return
	}
	if name, ok := strings.CutPrefix(rec.ID, brokerPrefix); ok {
		b.liveness.challenged(name)
		return
	}
	if id, ok := strings.CutPrefix(rec.ID, willPrefix); ok {
		b.wills.apply(b.session(id), seq, &rec, r)
		return
	}
	s := b.session(rec.ID)
	defer b.advance(s)
	if seq <= s.saving.seq {
		return
	}
	s.saving.seq = seq
	if rec.Ended && !s.stored {
		return
	}
	b.giveUp(s, rec.Ended || (rec.Expiry == 0 && rec.Left != 0))
	if rec.Left == 0 && !rec.Ended {
		b.wills.cancel(s)
		b.noteRemoteConnect(s)
	}
	if !rec.Change {
		b.filters.keepOnly(s, rec.Filters)
	} else if s.former != nil { // the session has not ended after all
		for _, sub := range *s.former {
			b.filters.set(s, sub)
		}
	}
	s.former = nil
	s.clean = rec.Clean
	s.shared = rec.Shared || (rec.Change && s.shared)
	s.users = rec.Users
	s.incarnation = rec.Incarnation
	b.setDenied(s, rec.Denied)
	s.exists, s.stored = !rec.Ended, !rec.Ended
	if rec.Ended {
		return
	}
	s.expiry = rec.Expiry
	s.left = rec.Left
	s.crashed = rec.Left == 0
	own := b.directory.inherits(&rec)
	b.setForeign(s, !own)
	if !own {
		s.owner = r
	} else if s.left == 0 {
		s.left = b.now.UnixMillis
	}
	for _, text := range rec.Dropped {
		b.filters.drop(s, text)
	}
	for _, sub := range rec.Filters {
		b.filters.set(s, sub)
	}
	b.scheduleExpiry(s)
}

// inherits reports whether a record belongs to an earlier run of this server: it is read at the start, and has the same name.
func (dir *directory) inherits(rec *record) bool {
	return !dir.settings.Linked || (!dir.streams.ready && rec.Server == dir.settings.ServerName)
}

// wrote reports whether this broker has written a record. A quote within a client id is escaped, so the id cannot match.
func (dir *directory) wrote(body []byte) bool {
	_, rest, _ := bytes.Cut(body, []byte(`","writer":"`))
	_, ok := cutPrefix(rest, dir.boot)
	return ok
}

// giveUp gives up all that this server knows about the progress of a session, because another server has changed
// or ended the session.
func (b *Broker) giveUp(s *session, ended bool) {
	if c := s.next; c != nil && c.recorded {
		b.refuseNext(s, mqtt.SessionTakenOver, takenOver)
	}
	switch c := s.conn; {
	case c == nil:
	case c.accepted || c.recorded || s.next != nil:
		c.ended, c.fenced = ended, true
		c.displace(ended)
		b.detach(s)
	default: // the CONNECT begins again
		b.detach(s)
		s.next = c
		c.session = s
	}
	if ended {
		b.wills.release(s)
	} else if f := s.inflight; f != nil && s.stored { // the new owner need not repeat what the client has acknowledged here
		f.trim()
		f.urgent = false
		b.purgeFinished(s)
	}
	s.erasing = false
	s.leftover = nil
	b.transfers.passMemory(s)
	b.forgetProgress(s)
}

// announce tells other servers that the client of s is connected here.
func (dir *directory) announce(s *session) {
	if dir.settings.Linked {
		dir.tell(&announcement{ID: s.id, At: dir.now.UnixMillis})
	}
}

func (dir *directory) tell(a *announcement) {
	a.Writer = dir.boot
	a.Behind = dir.broker.lag.toldAt != 0
	dir.publish([]byte(dir.announcements), nil, nil, encoded(a), 0)
}

// announced closes the older connection of a client that has connected to another server.
func (b *Broker) announced(body []byte) {
	var a announcement
	if b.directory.wrote(body) || json.Unmarshal(body, &a) != nil {
		return
	}
	b.liveness.hear(a.Writer)
	b.hearLag(&a)
	switch s := b.sessions[keyOf(a.ID)]; {
	case s == nil:
	case a.Owner == b.boot:
		b.wills.yield(s, a.Seq, a.Clean)
	case s.conn != nil && s.conn.since <= a.At:
		s.conn.displace(false)
	}
}

// forgetAll drops all sessions, because their streams have gone.
func (b *Broker) forgetAll() {
	for _, s := range b.sortedSessions() {
		if c := s.conn; c != nil {
			c.close(mqtt.ServerUnavailable, "the stream of the session was deleted")
			b.detach(s)
		}
		b.refuseNext(s, mqtt.ServerUnavailable, "the stream of the session was deleted")
		b.wills.forgetRecord(s)
		b.filters.dropAll(s)
		b.forgetProgress(s)
		s.exists = false
		s.stored = false
		s.erasing = false
		s.leftover = nil
		if s.will == nil {
			b.remove(s)
		}
	}
	for _, list := range b.leases.byKey { // a CONNECT that waits needs a token of the new stream
		for _, l := range list {
			switch {
			case l.status == foreign:
			case l.phase != held:
				l.status = revoked
			case l.status == revoked: // the later lease has gone with the stream
				l.status = valid
			}
		}
	}
	b.leases.byKey = nil
	b.leases.reviewAt = 0
	b.retention.tokens.Reset()
	b.requests.abandon()
}

func (b *Broker) sortedSessions() []*session {
	return slices.SortedFunc(maps.Values(b.sessions), func(s, t *session) int { return cmp.Compare(s.key, t.key) })
}

// replaceRecord is Broker.putRecord for the subject with a key. known is the sequence of its last record. unchanged reports whether no
// record of another server has been applied since.
func (dir *directory) replaceRecord(key string, known *uint64, rec *record, body []byte, unchanged func() bool, done func(error)) {
	header := codec.AppendHeaderLine(codec.AppendHeaderStart(nil), "Nats-Expected-Last-Subject-Sequence", strconv.FormatUint(*known, 10))
	dir.requests.write([]byte(dir.streams.sessions.stored+key), codec.AppendHeaderEnd(appendRecordLines(header, rec)), body,
		func(seq uint64, err error) {
			last, conflict := conflictAt(err)
			*known = max(*known, seq)
			if !conflict || !unchanged() {
				done(err)
				return
			}
			dir.sync(func(syncErr error) {
				if syncErr != nil || !unchanged() {
					done(err)
					return
				}
				if last <= dir.synced { // otherwise a replica of nats-server has answered that lacks the record
					*known = last
				}
				done(errOutdated)
			})
		})
}

// overwriteRecord stores rec whatever the last record of its subject is.
func (dir *directory) overwriteRecord(key string, rec *record, body []byte, done func(seq uint64, err error)) {
	dir.requests.write([]byte(dir.streams.sessions.stored+key),
		codec.AppendHeaderEnd(appendRecordLines(codec.AppendHeaderStart(nil), rec)), body, done)
}
