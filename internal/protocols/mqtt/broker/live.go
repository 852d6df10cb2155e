package broker

import (
	"hash/maphash"

	"peregrine/internal/protocols/mqtt/message"
)

// A message without RETAIN leaves the stored value of its topic as it is. So a filter that has got such a message since its
// SUBSCRIBE must not get that value any more (I12). The connection notes the messages of QoS 0. The broker notes the others when
// they leave the queue, so it also sees those that other servers have stored, and its notes outlast a connection.

// LiveTopics has the topics on which filters have got a message without RETAIN while they wait for stored values. The zero
// value follows no filter.
type LiveTopics struct {
	filters map[string]*topicSet
	count   int
}

// topicSet belongs to one filter.
type topicSet struct {
	sums  map[uint64]struct{} // of the subjects
	after uint64              // the entries of the queue up to this sequence are older than the SUBSCRIBE
}

// liveTopicsMax bounds the topics of all filters, which take up to 18 bytes each. Further ones are not noted.
const liveTopicsMax = 500_000

var topicSeed = maphash.MakeSeed()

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
	set.sums[maphash.Bytes(topicSeed, subject)] = struct{}{}
	l.count += len(set.sums) - before
}

// Has reports whether the filter has got a message on subject.
func (l *LiveTopics) Has(filter string, subject []byte) (found bool) {
	if set := l.filters[filter]; set != nil && set.sums != nil {
		_, found = set.sums[maphash.Bytes(topicSeed, subject)]
	}
	return found
}

// sessionTopics are the live topics of a session's queue.
type sessionTopics struct {
	LiveTopics
	subscribing int // SUBSCRIBE packets whose scans do not exist yet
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
	if set := t.filters[filter]; set != nil && (seq > set.after || seq == 0 && e.duringScan) {
		t.Note(filter, m.Subject)
	}
}

// releaseTopics drops the live topics of a connected session when no stored value is due any more.
func (s *session) releaseTopics() {
	if s.live != nil && s.live.subscribing == 0 && s.scans == nil && s.conn != nil && !s.conn.watching {
		s.live = nil
	}
}
