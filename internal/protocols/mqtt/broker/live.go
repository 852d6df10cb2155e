package broker

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"

	"peregrine/internal/protocols/mqtt/message"
)

// A message without RETAIN leaves the stored value of its topic as it is. So a filter that has got such a message since its
// SUBSCRIBE must not get that value any more (I12). The connection notes the messages of QoS 0. The broker notes the others when
// they leave the queue, so it also sees those that other servers have stored, and its notes outlast a connection.
// A stored session writes them with its progress, because its next owner continues the scans.

// LiveTopics has the topics on which filters have got a message without RETAIN while they wait for stored values. The zero
// value follows no filter.
type LiveTopics struct {
	filters map[string]*topicSet
	count   int
	changed bool // a topic was added or removed since the last write
}

// topicSet belongs to one filter.
type topicSet struct {
	sums  map[uint64]struct{} // of the subjects
	after uint64              // the entries of the queue up to this sequence are older than the SUBSCRIBE
}

// liveTopicsMax bounds the topics of all filters, which take up to 18 bytes each. Further ones are not noted.
const liveTopicsMax = 500_000

// topicSum is FNV-1a with 64 bits. It is part of the stored form.
func topicSum(subject []byte) uint64 {
	sum := uint64(14695981039346656037)
	for _, c := range subject {
		sum = (sum ^ uint64(c)) * 1099511628211
	}
	return sum
}

// Follow begins to note the topics of a filter, and forgets its earlier ones.
func (l *LiveTopics) Follow(filter string) { l.follow(filter, 0) }

func (l *LiveTopics) follow(filter string, after uint64) {
	l.Forget(filter)
	if l.filters == nil {
		l.filters = make(map[string]*topicSet)
	}
	l.filters[filter] = &topicSet{after: after}
}

// Forget reverses Follow.
func (l *LiveTopics) Forget(filter string) {
	if set := l.filters[filter]; set != nil {
		l.count -= len(set.sums)
		l.changed = l.changed || len(set.sums) > 0
		delete(l.filters, filter)
	}
}

// Note takes a message that a filter has got. It ignores a filter that l does not follow.
func (l *LiveTopics) Note(filter string, subject []byte) {
	set := l.filters[filter]
	if set == nil || l.count >= liveTopicsMax {
		return
	}
	if set.sums == nil {
		set.sums = make(map[uint64]struct{})
	}
	before := len(set.sums)
	set.sums[topicSum(subject)] = struct{}{}
	if len(set.sums) > before {
		l.count++
		l.changed = true
	}
}

// Has reports whether the filter has got a message on subject.
func (l *LiveTopics) Has(filter string, subject []byte) (found bool) {
	if set := l.filters[filter]; set != nil && set.sums != nil {
		_, found = set.sums[topicSum(subject)]
	}
	return found
}

// sessionTopics are the live topics of a session's queue.
type sessionTopics struct {
	LiveTopics
	subscribing    int  // SUBSCRIBE packets whose scans do not exist yet
	saved, writing bool // the stream may have a record; a write is under way
	// The first entries whose topics wait for the next write, and for the one under way; 0: none. They stay in the queue, so
	// that a next owner sends and notes them again.
	waitingFrom, writingFrom uint64
}

// topics returns s.live, and makes it if it is nil.
func (s *session) topics() *sessionTopics {
	if s.live == nil {
		s.live = new(sessionTopics)
	}
	return s.live
}

// sent takes an entry that has left the queue. seq is 0 for an entry in memory. t may be nil.
func (t *sessionTopics) sent(filter string, seq uint64, e *entry, m *message.Message) {
	if t == nil || e.retain || message.Retain(m.Header) {
		return
	}
	if set := t.filters[filter]; set != nil && (seq > set.after || (seq == 0 && e.duringScan)) {
		before := t.count
		t.Note(filter, m.Subject)
		if t.count > before {
			t.waitingFrom = cmp.Or(t.waitingFrom, seq)
		}
	}
}

// hasSent reports whether the queue has sent the filter a message without RETAIN on subject.
func (f *filter) hasSent(subject []byte) bool {
	return f.session != nil && f.session.live != nil && f.session.live.Has(f.Filter, subject)
}

// removable returns the sequence up to which the finished entries may be removed. t may be nil.
func (t *sessionTopics) removable(floor uint64) uint64 {
	if t == nil || (t.writingFrom == 0 && t.waitingFrom == 0) {
		return floor
	}
	return min(floor, cmp.Or(t.writingFrom, t.waitingFrom)-1)
}

// releaseTopics drops the live topics of a connected session when no stored value is due any more.
func (sc *scanner) releaseTopics(s *session) {
	t := s.live
	if t == nil || t.subscribing > 0 || t.writing || s.scans != nil || s.conn == nil || s.conn.watching {
		return
	}
	s.live = nil
	if t.saved { // after a failure, the next owner finds the record and removes it
		sc.streams.purge(sc.streams.subjectOf(s, liveToken), sc.streams.messages.durable+1, func(error) {})
	}
}

// savedTopicsMax bounds the topics in the record, which each write replaces as a whole. Beyond it, the last record stays.
const savedTopicsMax = 16_000

// saveTopics writes the live topics of a kept session if they have changed. A failure costs only the order of a retained
// message after a restart, so the session goes on, and the next call repeats the write.
func (sc *scanner) saveTopics(s *session) {
	t := s.live
	if t == nil || !t.changed || t.writing {
		return
	}
	from := t.waitingFrom
	t.waitingFrom = 0
	if t.count > savedTopicsMax || !s.kept() {
		return
	}
	payload := t.appendTo(nil)
	if !sc.fits(len(payload)) {
		return
	}
	t.changed = false
	t.writing = true
	t.saved = true
	t.writingFrom = from
	s.writes++
	stored := func(seq uint64, err error) {
		sc.streams.noteDurable(seq)
		t.writing = false
		t.changed = t.changed || err != nil
		t.writingFrom = 0
		s.writes--
		if err != nil {
			sc.complain("store the topics of a session", err)
		} else if s.live == t {
			sc.broker.settle(s)
		}
		sc.releaseTopics(s)
		sc.broker.advance(s)
	}
	if sc.settings.Linked {
		sc.broker.writer.writeProgress(s, liveToken, payload, nil, stored)
	} else {
		sc.requests.write([]byte(sc.streams.subjectOf(s, liveToken)), []byte(rollupHeader), payload, stored)
	}
}

// appendTo appends the stored form.
//
// Shape: version u8 | (length uvarint | filter | after uvarint | count uvarint | count × sum u64 big-endian) for each filter
// with topics.
func (t *sessionTopics) appendTo(dst []byte) []byte {
	dst = append(dst, formatVersion)
	for _, filter := range slices.Sorted(maps.Keys(t.filters)) {
		set := t.filters[filter]
		if len(set.sums) == 0 {
			continue
		}
		dst = append(binary.AppendUvarint(dst, uint64(len(filter))), filter...)
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, set.after), uint64(len(set.sums)))
		for _, sum := range slices.Sorted(maps.Keys(set.sums)) {
			dst = binary.BigEndian.AppendUint64(dst, sum)
		}
	}
	return dst
}

// parseTopics reads what appendTo has written. It returns nil and false for any other bytes.
func parseTopics(b []byte) (t *sessionTopics, ok bool) {
	if len(b) == 0 || b[0] != formatVersion {
		return nil, false
	}
	t = &sessionTopics{saved: true}
	ok = true
	number := func() uint64 {
		v, n := binary.Uvarint(b)
		ok = ok && n > 0
		b = b[max(n, 0):]
		return v
	}
	for b = b[1:]; len(b) > 0; {
		size := number()
		if !ok || size > uint64(len(b)) {
			return nil, false
		}
		filter := string(b[:size])
		b = b[size:]
		after, count := number(), number()
		if !ok || count > uint64(len(b)/8) || t.filters[filter] != nil {
			return nil, false
		}
		t.follow(filter, after)
		sums := make(map[uint64]struct{}, count)
		for ; count > 0; count, b = count-1, b[8:] {
			sums[binary.BigEndian.Uint64(b)] = struct{}{}
		}
		t.filters[filter].sums = sums
		t.count += len(sums)
	}
	return t, true
}
