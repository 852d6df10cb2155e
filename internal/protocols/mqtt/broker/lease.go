package broker

import (
	"cmp"
	"slices"
	"time"

	"peregrine/codec"
)

// A tenure is the time in which one connection, or one will of a lost server, publishes under a client id. Brokers that share
// their streams store a record for each tenure. The sequence of that record is the tenure's rank.
//
//	recording ─▶ ranked ─ the former will is settled ─▶ ousting ─▶ held
//
// A tenure publishes only after it has fenced those with a lower rank (ousting, see fence.go). Usually there are none, because
// a broker removes the record when the connection has ended and all its writes are answered. If JetStream fails, a tenure is
// held without a rank, so that clients of QoS 0 are served.
type tenure struct {
	id    string
	key   string // of the client id
	rank  uint64 // 0: none
	link  *Link  // nil: the tenure is foreign, or its will is not published yet
	due   int64  // when the record is renewed; of a foreign tenure: when its record has expired
	phase tenurePhase

	foreign bool // this broker does not publish for it, and may have to fence it
	stored  bool // the stream may have its record
	writing bool
	fenced  bool // a later tenure has begun
	doubted bool // a write may still arrive, so the record stays for the next tenure
}

type tenurePhase uint8

const (
	recording tenurePhase = iota
	ranked
	ousting
	held
)

// tenures has the tenures of all brokers.
type tenures struct {
	*env
	broker    *Broker
	directory *directory
	presence  *presence
	requests  *requests
	streams   *streams

	byKey    map[string][]*tenure
	reviewAt int64 // 0: there are none
}

// tenureRecord is the part of a record that describes a tenure.
type tenureRecord struct {
	Key  string `json:"key"`
	Rank uint64 `json:"rank,omitempty"` // 0: the sequence of this record
	Over bool   `json:"over,omitempty"`
}

// tenurePrefix precedes the id of a tenure in the id of its record. Earlier versions see a challenge for an unknown broker.
const tenurePrefix = brokerPrefix + willPrefix

const (
	// tenureLife is the life of a record and of a fence. No link holds a message for so long.
	tenureLife    = time.Hour
	renewInterval = tenureLife / 3
	// releasedLife is the life of the record with which a broker ends its own tenure. A broker that misses the record only
	// writes a needless fence.
	releasedLife   = 10 * time.Second
	reviewInterval = 10 * time.Second
	// reviewMax bounds the writes of one review.
	reviewMax = 4096
)

// needed reports whether a later connection or a will may follow l under its client id.
func (ls *tenures) needed(l *Link) bool {
	return ls.settings.Linked && (!l.AssignedID || l.Will != nil || l.Expiry > 0)
}

// recording reports whether other brokers may share the streams, and all servers know the records.
func (ls *tenures) recording() bool {
	shared := ls.settings.Replicated || !ls.settings.Local || len(ls.presence.owners) > 0
	return shared && ls.streams.ready && ls.host.Fences()
}

// begin starts to write the record of a new tenure. l is nil for a will.
func (ls *tenures) begin(key string, l *Link) *tenure {
	t := &tenure{id: ls.newMessageID(), key: key, link: l}
	contested := slices.ContainsFunc(ls.byKey[key], func(o *tenure) bool { return o.foreign })
	ls.add(t)
	if contested || ls.recording() {
		ls.renew(t)
	} else {
		t.phase = held
	}
	return t
}

func (ls *tenures) add(t *tenure) {
	if ls.byKey == nil {
		ls.byKey = make(map[string][]*tenure)
	}
	ls.byKey[t.key] = append(ls.byKey[t.key], t)
	ls.reviewAt = earlier(ls.reviewAt, ls.now.Nanos+int64(reviewInterval))
}

// remove reports whether the broker has known t.
func (ls *tenures) remove(t *tenure) bool {
	list := ls.byKey[t.key]
	i := slices.Index(list, t)
	switch {
	case i < 0:
		return false
	case len(list) == 1:
		delete(ls.byKey, t.key)
	default:
		ls.byKey[t.key] = slices.Delete(list, i, i+1)
	}
	return true
}

// renew writes or renews the record of an own tenure.
func (ls *tenures) renew(t *tenure) {
	t.stored, t.writing = true, true
	ls.write(t, false, tenureLife, func(seq uint64, err error) {
		t.writing = false
		if err == nil {
			t.due = ls.now.Nanos + int64(renewInterval)
		}
		ls.release(t)
		if t.phase == recording && seq > ls.directory.synced+1 { // a missing record may have a lower rank
			ls.directory.sync(func(err error) { ls.takeToken(t, seq, err) })
		} else {
			ls.takeToken(t, seq, err)
		}
	})
}

func (ls *tenures) takeToken(t *tenure, seq uint64, err error) {
	if t.phase == recording {
		t.rank = seq
		ls.proceed(t, ranked, err)
	}
}

// proceed takes the result of a phase, and continues the CONNECT or the will that waits for it.
func (ls *tenures) proceed(t *tenure, next tenurePhase, err error) {
	t.phase = next
	if err != nil {
		ls.complain("fence the former connections of a client", err)
		t.phase, t.rank = held, 0
	}
	if s := ls.broker.sessions[t.key]; s != nil {
		ls.broker.advance(s)
	}
}

// write replaces the record of t. A server that stops does not wait for the answer.
func (ls *tenures) write(t *tenure, over bool, life time.Duration, done func(seq uint64, err error)) {
	rec := &record{ID: tenurePrefix + t.id, Writer: ls.boot, Ended: true, Tenure: &tenureRecord{t.key, t.rank, over}}
	header := codec.AppendHeaderLine(codec.AppendHeaderStart(nil), "Nats-Rollup", "sub")
	header = codec.AppendHeaderEnd(codec.AppendHeaderLine(header, "Nats-TTL", life.String()))
	ls.requests.ask([]byte(ls.streams.sessions.stored+keyOf(rec.ID)), header, encoded(rec), request{kind: syncRequest, stored: done})
}

// end forgets t, and tells the other brokers with a record that has the given life.
func (ls *tenures) end(t *tenure, life time.Duration) {
	if ls.remove(t) && t.stored {
		ls.write(t, true, life, func(uint64, error) {}) // after a failure, the former record expires
	}
}

// acquire takes the next step of a tenure, and reports whether its wait is over. Otherwise its session advances later.
func (ls *tenures) acquire(t *tenure) bool {
	switch {
	case t.fenced:
		return true
	case t.phase != held && ls.directory.failure != nil:
		t.phase, t.rank = held, 0
	case t.phase == ranked:
		ls.fenceOlder(t)
	}
	return t.phase == held
}

// acquireFor is establish for the next connection of s. A connection that was fenced while it waited takes a higher rank.
func (ls *tenures) acquireFor(s *session, l *Link) bool {
	if !ls.needed(l) {
		return true
	}
	if old := l.tenure; old == nil || old.fenced {
		l.tenure = ls.begin(s.key, l)
		ls.release(old)
	}
	return ls.acquire(l.tenure)
}

// inUse reports whether the broker may still write for an own tenure.
func (ls *tenures) inUse(t *tenure) bool {
	l := t.link
	if t.writing || l != nil && l.tenure == t && (!l.gone || len(l.jobs) > 0 || l.unanswered > 0) {
		return true
	}
	s := ls.broker.sessions[t.key]
	if s == nil || s.will == nil || s.will.phase == noWill {
		return false
	}
	return s.will.tenure == t || s.will.link != nil && s.will.link.tenure == t
}

// release ends an own tenure, unless it is in use. t may be nil.
func (ls *tenures) release(t *tenure) {
	switch {
	case t == nil || t.foreign || ls.inUse(t):
	case t.doubted && t.stored && !t.fenced:
		t.foreign, t.link, t.due = true, nil, ls.now.Nanos+int64(tenureLife)
	default:
		ls.end(t, releasedLife)
	}
}

// apply takes a record that another broker has written.
func (ls *tenures) apply(id string, seq uint64, rec *tenureRecord) {
	list, expires := ls.byKey[rec.Key], ls.now.Nanos+int64(tenureLife)
	i := slices.IndexFunc(list, func(t *tenure) bool { return t.id == id })
	switch {
	case i < 0 && rec.Over:
	case i < 0:
		ls.add(&tenure{id: id, key: rec.Key, rank: cmp.Or(rec.Rank, seq), due: expires, foreign: true, stored: true})
	case !list[i].foreign:
		list[i].fenced = true
	case rec.Over:
		ls.remove(list[i])
	default:
		list[i].due = expires
	}
}

// review renews and removes records, and closes the fenced connections that no announcement has reached.
func (ls *tenures) review() {
	now := ls.now.Nanos
	if ls.reviewAt == 0 || ls.reviewAt > now {
		return
	}
	var due []*tenure
	records := ls.recording() && ls.directory.failure == nil
	for _, list := range ls.byKey {
		for _, t := range list {
			if t.due <= now && (t.foreign || records) || !t.foreign && (t.fenced || !ls.inUse(t)) {
				due = append(due, t)
			}
		}
	}
	slices.SortFunc(due, func(t, u *tenure) int { return cmp.Or(cmp.Compare(t.due, u.due), cmp.Compare(t.id, u.id)) })
	for _, t := range due[:min(len(due), reviewMax)] {
		switch {
		case t.foreign:
			ls.remove(t)
		case !ls.inUse(t):
			ls.release(t)
		case t.fenced && t.link != nil && t.link.tenure == t && t.link.accepted:
			t.link.displace()
		case !t.fenced && !t.writing:
			ls.renew(t)
		}
	}
	ls.reviewAt = now + int64(reviewInterval)
	if len(ls.byKey) == 0 {
		ls.byKey, ls.reviewAt = nil, 0
	}
}
