package stream

import (
	"slices"

	"peregrine/jetstream/store"
	"peregrine/sublist"
)

// A Consumer is a consumer from the point of view of its stream. The stream's
// goroutine calls the methods. They must not call the stream.
type Consumer interface {
	// Stored reports a new message that matches one of the consumer's filters.
	Stored(seq store.Seq, now int64)
	// Oldest returns the lowest sequence that concerns the consumer: that of a pending
	// message, or of the next one to examine. It decreases only by a reset, see
	// Stream.Moved.
	Oldest() store.Seq
	// Removed reports that a matching message at or after Oldest was removed.
	Removed(seq store.Seq, now int64)
	// Purged reports that any number of messages at or after Oldest may have
	// been removed.
	Purged(now int64)
	// Passed tells that after a purge no matching message is below a sequence.
	Passed(below store.Seq, now int64)
	// Needs reports whether a matching message has to stay for the consumer, because
	// it was not delivered or not acknowledged yet. Streams with interest retention
	// call it.
	Needs(seq store.Seq) bool
}

// A Member is a consumer of a stream with its filters.
type Member struct {
	consumer Consumer
	filters  []string // none: all messages
	hidden   bool     // clients do not see it in the number of consumers
	at       int      // index in members.all
	stamp    uint64   // number of the last match that included it
}

// members finds the consumers for a subject. Consumers with filters are in a subject
// list, so the cost of a message depends on the number of matching consumers, not on
// the number of all.
type members struct {
	all   []*Member
	every []*Member // members without filters
	list  any       // members with filters, by filter; nil if there are none. See filtersOf.

	visible int // number of members that are not hidden

	result  sublist.Result[Member]
	found   []*Member
	stamp   uint64
	subject []byte // of the last matchString

	// floor is at most the lowest Oldest of all members, so the removal of a message
	// below it concerns none of them. It is computed again after as many removals as
	// there are members.
	floor    store.Seq
	patience int
}

// add adds a member. Errors: sublist.ErrInvalidSubject for an invalid filter.
func (ms *members) add(m *Member) error {
	if len(m.filters) == 0 {
		ms.every = append(ms.every, m)
	} else if err := ms.enlist(m); err != nil {
		return err
	}
	m.at = len(ms.all)
	ms.all = append(ms.all, m)
	if !m.hidden {
		ms.visible++
	}
	ms.floor = 0
	return nil
}

func (ms *members) enlist(m *Member) error {
	if ms.list == nil {
		ms.list = sublist.New[Member](sublist.Options{Shards: 1})
	}
	for i, filter := range m.filters {
		if err := filtersOf(ms).Insert(filter, "", 0, 1, m); err != nil {
			for _, filter := range m.filters[:i] {
				filtersOf(ms).Remove(filter, "", m)
			}
			return err
		}
	}
	return nil
}

func (ms *members) remove(m *Member) {
	last := len(ms.all) - 1
	ms.all[m.at] = ms.all[last]
	ms.all[m.at].at = m.at
	ms.all[last] = nil
	ms.all = ms.all[:last]
	if !m.hidden {
		ms.visible--
	}
	if len(m.filters) == 0 {
		i := slices.Index(ms.every, m)
		ms.every = slices.Delete(ms.every, i, i+1)
	}
	for _, filter := range m.filters {
		filtersOf(ms).Remove(filter, "", m)
	}
	if len(ms.every) == len(ms.all) {
		ms.list = nil
		ms.result = sublist.Result[Member]{}
		ms.found = nil
	}
}

// match returns the members for a subject, each once. The slice is valid until the next
// match.
func (ms *members) match(subject []byte) []*Member {
	if ms.list == nil {
		return ms.every
	}
	filtersOf(ms).Match(subject, &ms.result)
	if len(ms.every) == 0 && len(ms.result.Plain) < 2 {
		return ms.result.Plain
	}
	ms.stamp++
	ms.found = append(ms.found[:0], ms.every...)
	for _, m := range ms.result.Plain {
		if m.stamp != ms.stamp { // several of its filters may match
			m.stamp = ms.stamp
			ms.found = append(ms.found, m)
		}
	}
	return ms.found
}

// matchString is match for a subject from the store.
func (ms *members) matchString(subject string) []*Member {
	ms.subject = append(ms.subject[:0], subject...)
	return ms.match(ms.subject)
}

// concerned reports whether the removal of a message may concern any member.
func (ms *members) concerned(seq store.Seq) bool {
	if seq < ms.floor || len(ms.all) == 0 {
		return false
	}
	if ms.patience--; ms.patience <= 0 {
		ms.patience = len(ms.all)
		ms.floor = ^store.Seq(0)
		for _, m := range ms.all {
			ms.floor = min(ms.floor, m.consumer.Oldest())
		}
	}
	return seq >= ms.floor
}

// filtersOf returns ms.list. The list's type appears in no field or method, because otherwise each importer of this package
// would compile the list's methods again.
func filtersOf(ms *members) *sublist.List[Member] { return ms.list.(*sublist.List[Member]) }
