package tracking

import "sync/atomic"

// Sender is the state that all trackers of one sender share.
type Sender struct {
	// Wake runs on a loop after a failure, and after the first delivery that follows Watch. It must not block.
	Wake func()

	failed   atomic.Bool
	watching atomic.Bool
	strict   atomic.Bool
	reported atomic.Bool
}

// RequestReports says whether other servers must report that they have passed a message on, see Passed.
func (s *Sender) RequestReports(on bool) {
	if s.reported.Load() != on {
		s.reported.Store(on)
	}
}

// RequestsReports returns the last value of RequestReports.
func (s *Sender) RequestsReports() bool { return s.reported.Load() }

// SetStrict says whether a message would be lost if it counted as delivered although permissions withhold it.
func (s *Sender) SetStrict(strict bool) {
	if s.strict.Load() != strict {
		s.strict.Store(strict)
	}
}

// MaySkip reports whether a message that permissions withhold may count as delivered.
func (s *Sender) MaySkip() bool { return !s.strict.Load() }

// Watch requests one call of Wake for the next delivery. The caller reads its trackers afterwards, so that it misses no result.
func (s *Sender) Watch() {
	if !s.watching.Load() {
		s.watching.Store(true)
	}
}

// TakeFailure reports whether a tracker has failed since the last call.
func (s *Sender) TakeFailure() bool { return s.failed.Load() && s.failed.Swap(false) }

// Tracker is the result of a sequence of messages.
type Tracker struct {
	Sender *Sender

	count  atomic.Uint64
	failed atomic.Bool

	receiver atomic.Uint64 // the connection or link that has taken the newest message; 0 if several could have

	copiedFrom, copiedTo atomic.Uint64 // the newest range of messages with several receivers

	reportedFrom atomic.Uint64 // the result of Reported plus one; 0: none
}

// Add records that the next n messages have reached a subscriber.
func (t *Tracker) Add(n int) {
	t.count.Add(uint64(n))
	if s := t.Sender; s.watching.Load() && s.watching.Swap(false) {
		s.Wake()
	}
}

// NoteReceiver records the connection that takes the next messages.
func (t *Tracker) NoteReceiver(conn uint64) {
	if t.receiver.Load() != conn {
		t.receiver.Store(conn)
	}
}

// Receiver returns the id of the connection or link that has taken the newest message. It is 0 if several could have.
func (t *Tracker) Receiver() uint64 { return t.receiver.Load() }

// NoteCopies records that the next message has several receivers.
func (t *Tracker) NoteCopies() {
	next := t.count.Load()
	if t.copiedTo.Load() != next {
		t.copiedFrom.Store(next)
	}
	t.copiedTo.Store(next + 1)
}

// Copied returns the newest range of messages that had several receivers. It counts messages from 0, and excludes to.
func (t *Tracker) Copied() (from, to uint64) { return t.copiedFrom.Load(), t.copiedTo.Load() }

// NoteHandedOn records that a report will follow for the next message and for all later ones.
func (t *Tracker) NoteHandedOn() {
	if t.reportedFrom.Load() == 0 {
		t.reportedFrom.Store(t.count.Load() + 1)
	}
}

// Reported returns the first message whose result is a report. It counts messages from 0.
func (t *Tracker) Reported() (from uint64, ok bool) {
	n := t.reportedFrom.Load()
	return n - 1, n > 0
}

// Fail records that the next message has found no subscriber.
func (t *Tracker) Fail() {
	t.failed.Store(true)
	if !t.Sender.failed.Swap(true) {
		t.Sender.Wake()
	}
}

// Deliver calls deliver for the next message and records its result, unless the tracker has failed. t may be nil.
func (t *Tracker) Deliver(deliver func() (reached bool)) {
	switch {
	case t == nil:
		deliver()
	case t.Failed():
	case deliver():
		t.Add(1)
	default:
		t.Fail()
	}
}

// Failed reports whether a message has found no subscriber.
func (t *Tracker) Failed() bool { return t.failed.Load() }

// Count returns the number of messages that have reached a subscriber.
func (t *Tracker) Count() uint64 { return t.count.Load() }
