package broker

import (
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"

	"peregrine/codec"
	"peregrine/jetstream/api"
)

// record is one message about a session. A whole record replaces all earlier ones. A change adds and drops filters, so
// that a session with thousands of filters is not written again for each one.
type record struct {
	ID      string         `json:"id"`
	Writer  string         `json:"writer"`           // identifies the broker's process
	Server  string         `json:"server,omitempty"` // name of the owner
	Expiry  uint32         `json:"expiry"`           // seconds, or Forever
	Left    int64          `json:"left,omitempty"`   // Unix milliseconds of the disconnect; 0: connected
	Filters []Subscription `json:"filters,omitempty"`
	Denied  []string       `json:"denied,omitempty"` // subjects of its shared filters that the last user may not get
	Clean   bool           `json:"clean,omitempty"`  // stored only because its queue has outgrown the memory
	Change  bool           `json:"change,omitempty"`
	Dropped []string       `json:"dropped,omitempty"` // of a change
	Ended   bool           `json:"ended,omitempty"`   // the session does not exist any more

	Incarnation uint64     `json:"incarnation,omitempty"` // random, and new for each session of the client id
	Shared      bool       `json:"shared,omitempty"`      // the streams of other domains may answer, too
	Users       []userKeys `json:"users,omitempty"`       // the users that have connected to the session

	// These belong to the records of wills, see will.go.
	Will   *Will `json:"will,omitempty"`
	Due    int64 `json:"due,omitempty"`   // Unix milliseconds; 0: the client is connected
	Within int64 `json:"lease,omitempty"` // milliseconds within which the writer publishes the will

	Lease *leaseRecord `json:"tenure,omitempty"` // set only in the record of a lease
}

// saving is the state of a session's records. At most one write is under way; later changes wait and share the next one.
type saving struct {
	seq     uint64 // of the last record in the stream
	writing bool
	dirty   bool
	// edits counts the packets that have changed filters, and stored those of them that a record has.
	edits, stored uint32
	// credit is the number of bytes that changes may still take. Each whole record earns its own size.
	credit  int
	changed []string // filters
	waiting []func(error)
}

// wholeMax is the size in bytes up to which a record is always written whole.
const wholeMax = 1 << 10

// save writes the record of a stored session. done may be nil.
func (b *Broker) save(s *session, done func(error)) {
	r := &s.saving
	r.dirty = true
	if done != nil {
		r.waiting = append(r.waiting, done)
	}
	b.writeRecord(s)
}

func (b *Broker) writeRecord(s *session) {
	r := &s.saving
	if r.writing || !r.dirty {
		return
	}
	rec := b.recordOf(s)
	body := encoded(rec)
	if rec.Change {
		r.credit -= len(body)
	} else {
		r.credit = len(body) - wholeMax
	}
	waiting := r.waiting
	epoch := s.epoch
	edits := r.edits
	r.writing = true
	r.dirty = false
	r.waiting = nil
	r.changed = nil
	b.putRecord(s, rec, body, func(err error) {
		r.writing = false
		if err == errOutdated || (rec.Change && refused(err) && s.epoch == epoch) { // a full store takes a whole record
			r.dirty = true
			r.credit = 0
			r.waiting = append(waiting, r.waiting...)
			b.writeRecord(s)
			return
		}
		if err == nil {
			r.stored = edits
		}
		for _, done := range waiting {
			done(err)
		}
		if err == nil || s.epoch != epoch {
			b.writeRecord(s)
		} else {
			b.saveFailed(s, err)
		}
		b.advance(s)
	})
}

var errOutdated = errors.New("the last record of the session is another one")

// putRecord stores body, the text of rec, if the last record of the session is the one that this server knows. errOutdated
// means that no other server has changed the session, so the caller writes a whole record again.
func (b *Broker) putRecord(s *session, rec *record, body []byte, done func(error)) {
	epoch := s.epoch
	b.directory.replaceRecord(s.key, &s.saving.seq, rec, body, func() bool { return s.epoch == epoch }, done)
}

// appendRecordLines appends the header lines that remove earlier records, and the record of an ended session later.
func appendRecordLines(header []byte, rec *record) []byte {
	if !rec.Change {
		header = codec.AppendHeaderLine(header, "Nats-Rollup", "sub")
	}
	if rec.Ended && rec.Will == nil {
		header = codec.AppendHeaderLine(header, "Nats-TTL", endedTTL)
	}
	return header
}

// saveFailed repeats a write later.
func (b *Broker) saveFailed(s *session, err error) {
	b.complain("store a session", err)
	r := &s.saving
	waiting := r.waiting
	r.dirty = true
	r.credit = 0
	r.waiting = nil
	for _, done := range waiting {
		done(err)
	}
	b.scheduler.wakeIn(s, retryDelay)
}

// refused reports whether the stream has answered that it has no room for a write, or does not want it.
func refused(err error) bool {
	e, ok := errors.AsType[*api.Error](err)
	return ok && e.Code != api.ErrStreamWrongLastSequence && !slices.Contains(passingCodes[:], e.Code)
}

// temporary reports whether a later attempt of a failed write may succeed without further ado.
func temporary(err error) bool { return err != nil && err != errTooLarge && !refused(err) }

// conflictAt reports whether a write has expected the wrong last record, and returns the sequence of the right one.
func conflictAt(err error) (last uint64, ok bool) {
	e, ok := errors.AsType[*api.Error](err)
	if !ok || e.Code != api.ErrStreamWrongLastSequence {
		return 0, false
	}
	_, digits, _ := strings.Cut(e.Description, ": ")
	last, err = strconv.ParseUint(digits, 10, 64)
	return last, err == nil
}

func (b *Broker) recordOf(s *session) *record {
	rec := &record{ID: s.id, Writer: b.boot, Server: b.settings.ServerName, Expiry: s.expiry, Left: s.left, Denied: s.deniedSubjects(),
		Clean: s.clean, Incarnation: s.incarnation, Shared: s.shared, Users: s.users}
	if s.conn != nil {
		rec.Left = s.conn.offlineSince
	}
	texts := s.saving.changed
	if rec.Change = s.saving.credit > 0 && len(texts) < len(s.filters)/2; !rec.Change {
		texts = slices.Collect(maps.Keys(s.filters))
	}
	slices.Sort(texts)
	for _, text := range slices.Compact(texts) {
		if f := s.filters[text]; f != nil {
			rec.Filters = append(rec.Filters, f.Subscription)
		} else {
			rec.Dropped = append(rec.Dropped, text)
		}
	}
	return rec
}
