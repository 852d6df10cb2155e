package broker

import (
	"cmp"
	"slices"
	"time"

	"peregrine/codec"
)

// A lease lets one connection, or one will of a lost server, publish under a client id. Brokers that share their streams store
// a record for each lease. The sequence of that record is the lease's fencing token.
type lease struct {
	id    string
	key   string // of the client id
	token uint64 // 0: none
	conn  *Conn  // nil: the lease is foreign, or its will is not published yet
	due   int64  // when the record is renewed; of a foreign lease: when its record has expired

	user   string // of its connection, see userKeys; empty: unknown
	writer string // of a foreign lease: the boot of its broker

	phase  leasePhase
	status leaseStatus
	record recordState
}

// leasePhase is the progress of acquiring a lease.
//
//	requested ─ the record is stored ─▶ granted ─ the former will is settled ─▶ fencing ─ the fences are stored ─▶ held
//
// The holder publishes only after it has fenced the leases with a lower token (see fence.go). Usually there are none, because
// a broker removes the record when the connection has ended and all its writes are answered. If JetStream fails, a lease is
// held without a token, so that clients of QoS 0 are served.
type leasePhase uint8

const (
	requested leasePhase = iota
	granted
	fencing
	held
)

// leaseStatus says how a lease ends. It can change in any phase.
//
//	valid ─ a write has no certain result ─▶ inDoubt ─ the lease is released ─▶ foreign
//	valid, inDoubt ─ a later lease begins ─▶ revoked
type leaseStatus uint8

const (
	valid   leaseStatus = iota // its release removes the record
	inDoubt                    // a write may still arrive, so the record stays for the next lease
	revoked                    // a later lease has begun, so nothing is written for this one any more
	foreign                    // this broker does not publish for it, and may have to fence it
)

// recordState is the state of a lease's record.
type recordState uint8

const (
	noRecord      recordState = iota
	recordWriting             // a write has no answer yet
	recordWritten             // the stream may have the record
)

// hasRecord reports whether the writes of l have to respect its fences. l may be nil.
func (l *lease) hasRecord() bool { return l != nil && l.record != noRecord }

// fenced reports whether a later lease has begun. l may be nil.
func (l *lease) fenced() bool { return l != nil && l.status == revoked }

// markInDoubt notes that an attempt to write for l may still arrive. l may be nil.
func (l *lease) markInDoubt() {
	if l != nil && l.status == valid {
		l.status = inDoubt
	}
}

// leases has the leases of all brokers.
type leases struct {
	*env
	broker    *Broker
	directory *directory
	liveness  *liveness
	requests  *requests
	streams   *streams

	byKey    map[string][]*lease
	reviewAt int64 // 0: there are none
}

// leaseRecord is the part of a record that describes a lease.
type leaseRecord struct {
	Key   string `json:"key"`
	Token uint64 `json:"rank,omitempty"` // 0: the sequence of this record
	Ended bool   `json:"over,omitempty"`
	User  string `json:"user,omitempty"`
}

// leasePrefix precedes the id of a lease in the id of its record. Earlier versions see a challenge for an unknown broker.
const leasePrefix = brokerPrefix + willPrefix

const (
	// leaseLife is the life of a record and of a fence. No link holds a message for so long.
	leaseLife     = time.Hour
	renewInterval = leaseLife / 3
	// releasedLife is the life of the record with which a broker ends its own lease. A broker that misses the record only
	// writes a needless fence.
	releasedLife   = 10 * time.Second
	reviewInterval = 10 * time.Second
	// reviewMax bounds the writes of one review.
	reviewMax = 4096
)

// needed reports whether a later connection or a will may follow c under its client id.
func (ls *leases) needed(c *Conn) bool {
	return ls.settings.Linked && (!c.AssignedID || c.Will != nil || c.Expiry > 0)
}

// stored reports whether other brokers may share the streams.
func (ls *leases) stored() bool {
	shared := ls.settings.Replicated || !ls.settings.Local || len(ls.liveness.remotes) > 0
	return shared && ls.streams.ready
}

// begin starts to write the record of a new lease. c is nil for a will.
func (ls *leases) begin(key string, c *Conn) *lease {
	l := &lease{id: ls.newMessageID(), key: key, conn: c}
	if c != nil {
		l.user = keyOf(c.Identity)
	}
	contested := slices.ContainsFunc(ls.byKey[key], func(o *lease) bool { return o.status == foreign })
	ls.add(l)
	if contested || ls.stored() {
		ls.renew(l)
	} else {
		l.phase = held
	}
	return l
}

func (ls *leases) add(l *lease) {
	if ls.byKey == nil {
		ls.byKey = make(map[string][]*lease)
	}
	ls.byKey[l.key] = append(ls.byKey[l.key], l)
	ls.reviewAt = earlier(ls.reviewAt, ls.now.Nanos+int64(reviewInterval))
}

// remove reports whether the broker has known l.
func (ls *leases) remove(l *lease) bool {
	list := ls.byKey[l.key]
	i := slices.Index(list, l)
	switch {
	case i < 0:
		return false
	case len(list) == 1:
		delete(ls.byKey, l.key)
	default:
		ls.byKey[l.key] = slices.Delete(list, i, i+1)
	}
	return true
}

// renew writes or renews the record of an own lease.
func (ls *leases) renew(l *lease) {
	l.record = recordWriting
	ls.write(l, false, leaseLife, func(seq uint64, err error) {
		l.record = recordWritten
		if err == nil {
			l.due = ls.now.Nanos + int64(renewInterval)
		}
		ls.release(l)
		if l.phase == requested && seq > ls.directory.synced+1 { // a missing record may have a lower token
			ls.directory.sync(func(err error) { ls.takeToken(l, seq, err) })
		} else {
			ls.takeToken(l, seq, err)
		}
	})
}

func (ls *leases) takeToken(l *lease, seq uint64, err error) {
	if l.phase == requested {
		l.token = seq
		ls.proceed(l, granted, err)
	}
}

// proceed takes the result of a phase, and continues the CONNECT or the will that waits for it.
func (ls *leases) proceed(l *lease, next leasePhase, err error) {
	l.phase = next
	if err != nil {
		ls.complain("fence the former connections of a client", err)
		l.phase = held
		l.token = 0
	}
	if s := ls.broker.sessions[l.key]; s != nil {
		ls.broker.advance(s)
	}
}

// write replaces the record of l. A server that stops does not wait for the answer.
func (ls *leases) write(l *lease, ended bool, life time.Duration, done func(seq uint64, err error)) {
	rec := &record{ID: leasePrefix + l.id, Writer: ls.boot, Ended: true, Lease: &leaseRecord{l.key, l.token, ended, l.user}}
	header := codec.AppendHeaderLine(codec.AppendHeaderStart(nil), "Nats-Rollup", "sub")
	header = codec.AppendHeaderEnd(codec.AppendHeaderLine(header, "Nats-TTL", life.String()))
	ls.requests.ask([]byte(ls.streams.sessions.stored+keyOf(rec.ID)), header, encoded(rec), request{kind: syncRequest, stored: done})
}

// end forgets l, and tells the other brokers with a record that has the given life.
func (ls *leases) end(l *lease, life time.Duration) {
	if ls.remove(l) && l.hasRecord() {
		ls.write(l, true, life, func(uint64, error) {}) // after a failure, the former record expires
	}
}

// acquire takes the next step of a lease, and reports whether its wait is over. Otherwise its session advances later.
func (ls *leases) acquire(l *lease) bool {
	switch {
	case l.fenced():
		return true
	case l.phase != held && ls.directory.failure != nil:
		l.phase = held
		l.token = 0
	case l.phase == granted:
		ls.fenceOlder(l)
	}
	return l.phase == held
}

// acquireFor is acquire for the next connection of s. A connection that was fenced while it waited takes a higher token.
func (ls *leases) acquireFor(s *session, c *Conn) bool {
	if !ls.needed(c) {
		return true
	}
	if old := c.lease; old == nil || old.fenced() {
		c.lease = ls.begin(s.key, c)
		ls.release(old)
	}
	return ls.acquire(c.lease)
}

// inUse reports whether the broker may still write for an own lease.
func (ls *leases) inUse(l *lease) bool {
	c := l.conn
	if l.record == recordWriting || (c != nil && c.lease == l && (!c.gone || len(c.jobs) > 0 || c.unanswered > 0)) {
		return true
	}
	s := ls.broker.sessions[l.key]
	if s == nil || s.will == nil || s.will.phase == noWill {
		return false
	}
	return s.will.lease == l || (s.will.conn != nil && s.will.conn.lease == l)
}

// release ends an own lease, unless it is in use. l may be nil.
func (ls *leases) release(l *lease) {
	switch {
	case l == nil || l.status == foreign || ls.inUse(l):
	case l.status == inDoubt && l.hasRecord():
		l.status = foreign
		l.conn = nil
		l.due = ls.now.Nanos + int64(leaseLife)
	default:
		ls.end(l, releasedLife)
	}
}

// apply takes a record that another broker has written.
func (ls *leases) apply(id string, seq uint64, writer string, rec *leaseRecord) {
	list := ls.byKey[rec.Key]
	expires := ls.now.Nanos + int64(leaseLife)
	i := slices.IndexFunc(list, func(l *lease) bool { return l.id == id })
	switch {
	case i < 0 && rec.Ended:
	case i < 0:
		ls.add(&lease{id: id, key: rec.Key, token: cmp.Or(rec.Token, seq), due: expires, status: foreign, record: recordWritten,
			user: rec.User, writer: writer})
	case list[i].status != foreign:
		list[i].status = revoked
	case rec.Ended:
		ls.remove(list[i])
	default:
		list[i].due = expires
	}
}

// review renews and removes records, and closes the fenced connections that no announcement has reached.
func (ls *leases) review() {
	now := ls.now.Nanos
	if ls.reviewAt == 0 || ls.reviewAt > now {
		return
	}
	var due []*lease
	records := ls.stored() && ls.directory.failure == nil
	for _, list := range ls.byKey {
		for _, l := range list {
			if (l.due <= now && (l.status == foreign || records)) || (l.status != foreign && (l.fenced() || !ls.inUse(l))) {
				due = append(due, l)
			}
		}
	}
	slices.SortFunc(due, func(l, m *lease) int { return cmp.Or(cmp.Compare(l.due, m.due), cmp.Compare(l.id, m.id)) })
	for _, l := range due[:min(len(due), reviewMax)] {
		switch {
		case l.status == foreign:
			ls.remove(l)
		case !ls.inUse(l):
			ls.release(l)
		case l.fenced() && l.conn != nil && l.conn.lease == l && l.conn.accepted:
			l.conn.displace(false)
		case !l.fenced() && l.record != recordWriting:
			ls.renew(l)
		}
	}
	ls.reviewAt = now + int64(reviewInterval)
	if len(ls.byKey) == 0 {
		ls.byKey = nil
		ls.reviewAt = 0
	}
}
