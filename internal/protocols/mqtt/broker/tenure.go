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

// needsTenure reports whether a later connection or a will may follow l under its client id.
func (b *Broker) needsTenure(l *Link) bool {
	return b.settings.Linked && (!l.AssignedID || l.Will != nil || l.Expiry > 0)
}

// recordsTenures reports whether other brokers may share the streams, and all servers know the records.
func (b *Broker) recordsTenures() bool {
	shared := b.settings.Replicated || !b.settings.Local || len(b.presence.owners) > 0
	return shared && b.streams.ready && b.host.Fences()
}

// beginTenure starts to write the record of a new tenure. l is nil for a will.
func (b *Broker) beginTenure(key string, l *Link) *tenure {
	t := &tenure{id: b.newMessageID(), key: key, link: l}
	contested := slices.ContainsFunc(b.tenures.byKey[key], func(o *tenure) bool { return o.foreign })
	b.addTenure(t)
	if contested || b.recordsTenures() {
		b.recordTenure(t)
	} else {
		t.phase = held
	}
	return t
}

func (b *Broker) addTenure(t *tenure) {
	all := &b.tenures
	if all.byKey == nil {
		all.byKey = make(map[string][]*tenure)
	}
	all.byKey[t.key] = append(all.byKey[t.key], t)
	all.reviewAt = earlier(all.reviewAt, b.now.Nanos+int64(reviewInterval))
}

// removeTenure reports whether the broker has known t.
func (b *Broker) removeTenure(t *tenure) bool {
	list := b.tenures.byKey[t.key]
	i := slices.Index(list, t)
	switch {
	case i < 0:
		return false
	case len(list) == 1:
		delete(b.tenures.byKey, t.key)
	default:
		b.tenures.byKey[t.key] = slices.Delete(list, i, i+1)
	}
	return true
}

// recordTenure writes or renews the record of an own tenure.
func (b *Broker) recordTenure(t *tenure) {
	t.stored, t.writing = true, true
	b.writeTenure(t, false, tenureLife, func(seq uint64, err error) {
		t.writing = false
		if err == nil {
			t.due = b.now.Nanos + int64(renewInterval)
		}
		b.releaseTenure(t)
		if t.phase == recording && seq > b.directory.synced+1 { // a missing record may have a lower rank
			b.sync(func(err error) { b.rankTenure(t, seq, err) })
		} else {
			b.rankTenure(t, seq, err)
		}
	})
}

func (b *Broker) rankTenure(t *tenure, seq uint64, err error) {
	if t.phase == recording {
		t.rank = seq
		b.continueTenure(t, ranked, err)
	}
}

// continueTenure takes the result of a phase, and continues the CONNECT or the will that waits for it.
func (b *Broker) continueTenure(t *tenure, next tenurePhase, err error) {
	t.phase = next
	if err != nil {
		b.complain("fence the former connections of a client", err)
		t.phase, t.rank = held, 0
	}
	if s := b.sessions[t.key]; s != nil {
		b.advance(s)
	}
}

// writeTenure replaces the record of t. A server that stops does not wait for the answer.
func (b *Broker) writeTenure(t *tenure, over bool, life time.Duration, done func(seq uint64, err error)) {
	rec := &record{ID: tenurePrefix + t.id, Writer: b.boot, Ended: true, Tenure: &tenureRecord{t.key, t.rank, over}}
	header := codec.AppendHeaderLine(codec.AppendHeaderStart(nil), "Nats-Rollup", "sub")
	header = codec.AppendHeaderEnd(codec.AppendHeaderLine(header, "Nats-TTL", life.String()))
	b.ask([]byte(b.streams.sessions.stored+keyOf(rec.ID)), header, encoded(rec), request{kind: syncRequest, stored: done})
}

// endTenure forgets t, and tells the other brokers with a record that has the given life.
func (b *Broker) endTenure(t *tenure, life time.Duration) {
	if b.removeTenure(t) && t.stored {
		b.writeTenure(t, true, life, func(uint64, error) {}) // after a failure, the former record expires
	}
}

// establish takes the next step of a tenure, and reports whether its wait is over. Otherwise its session advances later.
func (b *Broker) establish(t *tenure) bool {
	switch {
	case t.fenced:
		return true
	case t.phase != held && b.directory.failure != nil:
		t.phase, t.rank = held, 0
	case t.phase == ranked:
		b.oust(t)
	}
	return t.phase == held
}

// establishLink is establish for the next connection of s. A connection that was fenced while it waited takes a higher rank.
func (b *Broker) establishLink(s *session, l *Link) bool {
	if !b.needsTenure(l) {
		return true
	}
	if old := l.tenure; old == nil || old.fenced {
		l.tenure = b.beginTenure(s.key, l)
		b.releaseTenure(old)
	}
	return b.establish(l.tenure)
}

// inUse reports whether the broker may still write for an own tenure.
func (b *Broker) inUse(t *tenure) bool {
	l := t.link
	if t.writing || l != nil && l.tenure == t && (!l.gone || len(l.jobs) > 0 || l.unanswered > 0) {
		return true
	}
	s := b.sessions[t.key]
	if s == nil || s.will == nil || s.will.phase == noWill {
		return false
	}
	return s.will.tenure == t || s.will.link != nil && s.will.link.tenure == t
}

// releaseTenure ends an own tenure, unless it is in use. t may be nil.
func (b *Broker) releaseTenure(t *tenure) {
	switch {
	case t == nil || t.foreign || b.inUse(t):
	case t.doubted && t.stored && !t.fenced:
		t.foreign, t.link, t.due = true, nil, b.now.Nanos+int64(tenureLife)
	default:
		b.endTenure(t, releasedLife)
	}
}

// applyTenure takes a record that another broker has written.
func (b *Broker) applyTenure(id string, seq uint64, rec *tenureRecord) {
	list, expires := b.tenures.byKey[rec.Key], b.now.Nanos+int64(tenureLife)
	i := slices.IndexFunc(list, func(t *tenure) bool { return t.id == id })
	switch {
	case i < 0 && rec.Over:
	case i < 0:
		b.addTenure(&tenure{id: id, key: rec.Key, rank: cmp.Or(rec.Rank, seq), due: expires, foreign: true, stored: true})
	case !list[i].foreign:
		list[i].fenced = true
	case rec.Over:
		b.removeTenure(list[i])
	default:
		list[i].due = expires
	}
}

// reviewTenures renews and removes records, and closes the fenced connections that no announcement has reached.
func (b *Broker) reviewTenures() {
	all, now := &b.tenures, b.now.Nanos
	if all.reviewAt == 0 || all.reviewAt > now {
		return
	}
	var due []*tenure
	records := b.recordsTenures() && b.directory.failure == nil
	for _, list := range all.byKey {
		for _, t := range list {
			if t.due <= now && (t.foreign || records) || !t.foreign && (t.fenced || !b.inUse(t)) {
				due = append(due, t)
			}
		}
	}
	slices.SortFunc(due, func(t, u *tenure) int { return cmp.Or(cmp.Compare(t.due, u.due), cmp.Compare(t.id, u.id)) })
	for _, t := range due[:min(len(due), reviewMax)] {
		switch {
		case t.foreign:
			b.removeTenure(t)
		case !b.inUse(t):
			b.releaseTenure(t)
		case t.fenced && t.link != nil && t.link.tenure == t && t.link.accepted:
			b.displace(t.link)
		case !t.fenced && !t.writing:
			b.recordTenure(t)
		}
	}
	all.reviewAt = now + int64(reviewInterval)
	if len(all.byKey) == 0 {
		*all = tenures{}
	}
}
