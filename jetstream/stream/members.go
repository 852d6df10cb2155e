package stream

import (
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

// A suspender is a Consumer that can do without the reports of single messages while no client reads from it.
type suspender interface {
	// Suspend reports whether the consumer does so until Stream.Resume. It has had so many reports since the last Resume. It still
	// needs Removed for sequences before below.
	Suspend(reports uint64) (below store.Seq, ok bool)
	// Wake makes the consumer resume and count its messages soon.
	Wake()
}

// A Member is a consumer of a stream with its filters.
type Member struct {
	consumer  Consumer
	filters   []string // none: all messages
	hidden    bool     // clients do not see it in the number of consumers
	suspended bool     // it is in members.suspended instead of members.active
	at        int      // index in members.all
	everyAt   int      // index in memberIndex.every
	stamp     uint64   // number of the last match that included it
	reports   uint64   // calls of Stored since the last Resume
}

// members has the consumers of a stream. The cost of a message depends on the number of active members that it matches.
type members struct {
	all       []*Member
	active    memberIndex
	suspended memberIndex
	// suspendedBelow is above all sequences whose removal concerns a suspended member.
	suspendedBelow store.Seq
	stored         uint64 // calls of tellStored

	visible int    // number of members that are not hidden
	subject []byte // of the last call of bytesOf

	// floor is at most the lowest Oldest of all members, so the removal of a message
	// below it concerns none of them. It is computed again after as many removals as
	// there are members.
	floor    store.Seq
	patience int
}

const (
	// A suspended consumer has to count its messages again, which may take long. So members are suspended only for a message that
	// matches more than fewMembers.
	fewMembers = 8
	// suspendEvery is the number of reports between two calls of Suspend. It is also about the cost of moving one filter.
	suspendEvery = 32
	// With filters, each message may add to the cost of a count. So such members count after wakeEvery messages, and stay active if
	// that has become expensive. Otherwise one list of consumers could stop the stream for seconds.
	wakeEvery = 8192
)

// add adds an active member. Errors: sublist.ErrInvalidSubject for an invalid filter.
func (ms *members) add(m *Member) error {
	if err := ms.active.add(m); err != nil {
		return err
	}
	m.suspended = false
	m.at = len(ms.all)
	ms.all = append(ms.all, m)
	if !m.hidden {
		ms.visible++
	}
	ms.floor = 0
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
	ms.indexOf(m).remove(m)
	m.suspended = false
}

func (ms *members) indexOf(m *Member) *memberIndex {
	if m.suspended {
		return &ms.suspended
	}
	return &ms.active
}

// toggle moves a member to the other index.
func (ms *members) toggle(m *Member) {
	ms.indexOf(m).remove(m)
	m.suspended = !m.suspended
	_ = ms.indexOf(m).add(m) // the first index has accepted the filters
}

// Resume makes the stream report all matching messages to a member again. It must not be called within a call of a Consumer.
func (s *Stream) Resume(m *Member) {
	m.reports = 0
	if m.suspended {
		s.members.toggle(m)
	}
}

// tellStored reports a new message to the active members, and suspends those that have no use for such reports.
func (ms *members) tellStored(subject []byte, seq store.Seq, now int64) {
	var idle []*Member
	found := ms.active.match(subject)
	for _, m := range found {
		m.consumer.Stored(seq, now)
		m.reports++
		if m.reports%suspendEvery != 0 || len(found) <= fewMembers || m.reports/suspendEvery < uint64(len(m.filters)) {
			continue
		}
		if c, ok := m.consumer.(suspender); ok {
			if below, ok := c.Suspend(m.reports); ok {
				ms.suspendedBelow = max(ms.suspendedBelow, below)
				idle = append(idle, m)
			}
		}
	}
	for _, m := range idle {
		ms.toggle(m)
	}
	ms.stored++
	if ms.stored%wakeEvery != 0 || ms.suspended.list == nil {
		return
	}
	for _, m := range ms.all {
		if m.suspended && len(m.filters) > 0 {
			m.consumer.(suspender).Wake()
		}
	}
}

// wants reports whether any member matches a subject.
func (ms *members) wants(subject []byte) bool {
	return ms.active.matchesAny(subject) || ms.suspended.matchesAny(subject)
}

// bytesOf returns a subject from the store as bytes, which are valid until the next call.
func (ms *members) bytesOf(subject string) []byte {
	ms.subject = append(ms.subject[:0], subject...)
	return ms.subject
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

// memberIndex finds members by subject.
type memberIndex struct {
	every    []*Member // members without filters
	list     any       // members with filters, by filter; nil if there are none. See filtersOf.
	result   sublist.Result[Member]
	found    []*Member
	stamp    uint64
	neededBy int // position in the last match of the member that needs has found
}

func (ix *memberIndex) add(m *Member) error {
	m.stamp = 0
	if len(m.filters) == 0 {
		m.everyAt = len(ix.every)
		ix.every = append(ix.every, m)
	} else if ix.list == nil {
		ix.list = sublist.New[Member](sublist.Options{Shards: 1})
	}
	for _, filter := range m.filters {
		if err := filtersOf(ix).Insert(filter, "", 0, 1, m); err != nil {
			ix.remove(m)
			return err
		}
	}
	return nil
}

func (ix *memberIndex) remove(m *Member) {
	if len(m.filters) == 0 {
		last := len(ix.every) - 1
		ix.every[m.everyAt] = ix.every[last]
		ix.every[m.everyAt].everyAt = m.everyAt
		ix.every[last] = nil
		ix.every = ix.every[:last]
		return
	}
	for _, filter := range m.filters {
		filtersOf(ix).Remove(filter, "", m)
	}
	if filtersOf(ix).Stats().Subscriptions == 0 {
		*ix = memberIndex{every: ix.every}
	}
}

// match returns the members for a subject, each once. The slice is valid until the next match or change.
func (ix *memberIndex) match(subject []byte) []*Member {
	if ix.list == nil {
		return ix.every
	}
	filtersOf(ix).Match(subject, &ix.result)
	if len(ix.result.Plain) == 0 {
		return ix.every
	}
	if len(ix.every) == 0 && len(ix.result.Plain) == 1 {
		return ix.result.Plain
	}
	ix.stamp++
	ix.found = append(ix.found[:0], ix.every...)
	for _, m := range ix.result.Plain {
		if m.stamp != ix.stamp { // several of its filters may match
			m.stamp = ix.stamp
			ix.found = append(ix.found, m)
		}
	}
	return ix.found
}

func (ix *memberIndex) matchesAny(subject []byte) bool {
	return len(ix.every) > 0 || (ix.list != nil && filtersOf(ix).HasInterest(subject))
}

// needs reports whether a member other than done needs a message. The slowest member usually needs the next one too, so the
// search begins at the result of the last one.
func (ix *memberIndex) needs(subject []byte, seq store.Seq, done *Member) bool {
	found := ix.match(subject)
	for range found {
		if ix.neededBy >= len(found) {
			ix.neededBy = 0
		}
		if m := found[ix.neededBy]; m != done && m.consumer.Needs(seq) {
			return true
		}
		ix.neededBy++
	}
	return false
}

// filtersOf returns ix.list. The list's type appears in no field or method, because otherwise each importer of this package
// would compile the list's methods again.
func filtersOf(ix *memberIndex) *sublist.List[Member] { return ix.list.(*sublist.List[Member]) }
