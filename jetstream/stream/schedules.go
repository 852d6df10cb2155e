package stream

import (
	"errors"
	"math"
	"time"

	"peregrine/codec"
	"peregrine/internal/base/minheap"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/store"
	"peregrine/jetstream/stream/schedule"
	"peregrine/sublist"
)

// schedules knows when the schedules of a stream are due. A schedule is the last message of
// its subject, with a pattern in its header. If the message is replaced or removed, its
// entry stays and is ignored when its time comes. From time to time all such entries are
// dropped.
type schedules struct {
	heap   minheap.Heap[dueAt] // earliest first
	full   int                 // number of entries at which those without a message are dropped
	resume int64               // nothing is published before this time, after a schedule could not fire
}

// schedulePause is the delay before retrying schedules that found no room, or whose message was unavailable.
const schedulePause = int64(time.Second)

// throttledPause is that time for Options.Throttled.
const throttledPause = int64(20 * time.Millisecond)

type dueAt struct {
	at  int64 // Unix nanoseconds
	seq store.Seq
}

// scheduleOf returns the schedule in a message's header. some is false if there
// is none.
func scheduleOf(header []byte, h *api.Headers) (sch schedule.Schedule, some bool, err *api.Error) {
	var zone *string
	if h.Has(api.HeaderScheduleTimeZone) {
		name := string(h.Value(header, api.HeaderScheduleTimeZone))
		zone = &name
	}
	if !h.Has(api.HeaderSchedule) {
		if zone != nil && !schedule.ValidZone(*zone) {
			return sch, false, api.ErrMessageSchedulesTimeZoneInvalid.Err()
		}
		return sch, false, nil
	}
	sch, failed := schedule.Parse(string(h.Value(header, api.HeaderSchedule)), zone)
	switch failed {
	case nil:
		return sch, true, nil
	case schedule.ErrZone:
		return sch, false, api.ErrMessageSchedulesTimeZoneInvalid.Err()
	}
	return sch, false, api.ErrMessageSchedulesPatternInvalid.Err()
}

var scheduleHeaders = api.SetOf(api.HeaderSchedule, api.HeaderScheduleTimeZone, api.HeaderScheduler, api.HeaderScheduleNext)

// checkSchedule checks a message that is a schedule or that ends one.
func (d *Decider) checkSchedule(batch *buffered) *api.Error {
	op := &d.op
	h := &d.header
	if !h.Set.Any(scheduleHeaders) {
		return nil
	}
	sch, some, err := scheduleOf(op.Header, h)
	if some {
		if _, ok := sch.Next(time.Unix(0, op.Time), time.Unix(0, op.Time)); !ok {
			err = api.ErrMessageSchedulesPatternInvalid.Err()
		}
	}
	if (some || err != nil) && !d.config.AllowMsgSchedules {
		return api.ErrMessageSchedulesDisabled.Err()
	}
	if err == nil && some {
		err = d.checkTarget()
	}
	if err != nil {
		return err
	}
	return d.checkScheduler(batch)
}

// checkTarget checks the subject to which a schedule publishes, and makes the schedule
// the only message of its own subject.
func (d *Decider) checkTarget() *api.Error {
	op := &d.op
	h := &d.header
	value := func(which api.Header) string { return string(h.Value(op.Header, which)) }
	if _, ok := api.ParseTTL(h.Value(op.Header, api.HeaderScheduleTTL)); !ok {
		return api.ErrMessageSchedulesTTLInvalid.Err()
	}
	if rollup := value(api.HeaderScheduleRollup); rollup != "" && rollup != "sub" {
		return api.ErrMessageSchedulesRollupInvalid.Err()
	}
	if h.Has(api.HeaderScheduleTTL) && !d.config.AllowMsgTTL {
		return api.ErrMessageTTLDisabled.Err()
	}
	subject := string(op.Subject)
	target := value(api.HeaderScheduleTarget)
	source := value(api.HeaderScheduleSource)
	if !sublist.IsValidPublishSubject(target) || target == subject {
		return api.ErrMessageSchedulesTargetInvalid.Err()
	}
	if source != "" && (source == target || source == subject || !sublist.IsValidPublishSubject(source)) {
		return api.ErrMessageSchedulesSourceInvalid.Err()
	}
	if !d.listensTo(target) {
		return api.ErrMessageSchedulesTargetInvalid.Err()
	}
	if source != "" && !d.listensTo(source) {
		return api.ErrMessageSchedulesSourceInvalid.Err()
	}
	switch h.Rollup(op.Header) {
	case api.RollupNone:
		d.setHeader(api.HeaderRollup, "sub")
	case api.RollupSubject:
	default:
		return api.ErrMessageSchedulesRollupInvalid.Err()
	}
	return nil
}

// listensTo reports whether the stream stores messages with this subject.
func (d *Decider) listensTo(subject string) bool {
	for _, own := range d.config.Subjects {
		if sublist.SubjectsCollide(own, subject) {
			return true
		}
	}
	return false
}

// checkScheduler checks a message that ends a schedule on another subject. Publishers may
// use the scheduler headers only for this.
func (d *Decider) checkScheduler(batch *buffered) *api.Error {
	op := &d.op
	h := &d.header
	scheduler := h.Value(op.Header, api.HeaderScheduler)
	if !h.Has(api.HeaderScheduleNext) {
		if len(scheduler) > 0 {
			return api.ErrMessageSchedulesSchedulerInvalid.Err()
		}
		return nil
	}
	if string(h.Value(op.Header, api.HeaderScheduleNext)) != scheduleEnds || string(scheduler) == string(op.Subject) ||
		!sublist.IsValidPublishSubject(scheduler) {
		return api.ErrMessageSchedulesSchedulerInvalid.Err()
	}
	if !d.config.AllowMsgSchedules {
		return api.ErrMessageSchedulesDisabled.Err()
	}
	if is, err := d.isSchedule(scheduler, batch); err != nil {
		return api.ErrStreamStoreFailed.WithError(err)
	} else if !is {
		return api.ErrMessageSchedulesSchedulerInvalid.Err()
	}
	return nil
}

// scheduleEnds is the value of Nats-Schedule-Next that removes the schedule.
const scheduleEnds = "purge"

// isSchedule reports whether the last message of a subject is a schedule. A subject
// without messages counts as one whose schedule has gone.
func (d *Decider) isSchedule(subject []byte, batch *buffered) (bool, error) {
	if batch != nil {
		if v := batch.subjects[string(subject)]; v != nil {
			return v.schedule, nil
		}
	}
	seq := d.messages.LastOf(subject)
	if seq == 0 {
		return true, nil
	}
	var m store.Message
	err := d.messages.Load(seq, &m)
	if errors.Is(err, store.ErrUnavailable) {
		return false, err
	}
	return err != nil || len(codec.HeaderGet(m.Header, api.HeaderSchedule.String())) > 0, nil
}

// schedule records the next time of a message that was just stored, if it is a
// schedule.
func (s *Stream) schedule(m *store.Message) {
	if codec.HeaderGet(m.Header, api.HeaderSchedule.String()) == nil {
		return
	}
	var h api.Headers
	h.Parse(m.Header)
	sch, some, _ := scheduleOf(m.Header, &h)
	if !some {
		return
	}
	if next, ok := sch.Next(time.Unix(0, m.Time), time.Unix(0, m.Time)); ok {
		s.schedules.add(dueAt{nanos.Of(next), m.Seq})
		s.compactSchedules()
	}
}

// runSchedules publishes the messages that are due, up to the limit most, and none beyond tickScheduleBytes. more means
// that others are due.
func (s *Stream) runSchedules(now int64, most int, out *Effects) (more bool) {
	q := &s.schedules
	bytes := 0
	for ; q.next() <= now; most-- {
		if most == 0 || bytes >= tickScheduleBytes {
			return true
		}
		if s.options.Throttled != nil && s.options.Throttled() {
			q.resume = now + throttledPause
			return false
		}
		if due := q.take(); !s.fire(due, now, out, &bytes) {
			q.add(due)
			q.resume = now + schedulePause
		}
	}
	return false
}

// fire publishes the copy of a schedule, or of the last message of its source, and finds
// the schedule's next time. It returns false if a message is unavailable, or if the server or the account
// has no room now. It adds the size of the copy to bytes.
func (s *Stream) fire(due dueAt, now int64, out *Effects, bytes *int) bool {
	if s.config.Sealed {
		return true
	}
	var m store.Message
	if err := s.messages.Load(due.seq, &m); err != nil || s.messages.LastOf(m.Subject) != due.seq {
		return !errors.Is(err, store.ErrUnavailable)
	}
	var h api.Headers
	h.Parse(m.Header)
	sch, some, _ := scheduleOf(m.Header, &h)
	if !some {
		return true
	}
	scheduler := string(m.Subject)
	target := append([]byte{}, h.Value(m.Header, api.HeaderScheduleTarget)...)
	ttl := string(h.Value(m.Header, api.HeaderScheduleTTL))
	rollup := string(h.Value(m.Header, api.HeaderScheduleRollup))
	content := store.Message{Header: append([]byte{}, m.Header...), Payload: append([]byte{}, m.Payload...)}
	if source := h.Value(m.Header, api.HeaderScheduleSource); source != nil {
		if err := s.messages.Load(s.messages.NewestOf(source), &m); errors.Is(err, store.ErrUnavailable) {
			return false
		} else if err == nil {
			content = store.Message{Header: append([]byte{}, m.Header...), Payload: append([]byte{}, m.Payload...)}
		}
	}
	next := scheduleEnds
	again := time.Time{}
	if sch.Repeats() {
		var ok bool
		if again, ok = sch.Next(time.Unix(0, due.at), time.Unix(0, now)); !ok {
			return true
		}
		next = again.Format(time.RFC3339Nano)
	}
	header := producedHeader(content.Header, scheduler, next, ttl, rollup)
	*bytes += len(header) + len(content.Payload)
	produced := Message{Subject: target, Header: header, Payload: content.Payload, Sourced: true}
	ack, _ := s.Publish(&produced, now, out)
	if e := ack.Error; e != nil && (e.Code == api.ErrInsufficientResources || e.Code == api.ErrAccountResourcesExceeded ||
		e.Code == api.ErrNoLimits || produced.unavailable) {
		return false
	}
	out.noteRefusal(ack.Error)
	if sch.Repeats() {
		s.schedules.add(dueAt{max(nanos.Of(again), now+1), due.seq})
	}
	return true
}

// producedHeader returns the header of a message that a schedule publishes: the header
// of its content, without the lines that were only for the server. It overwrites
// header.
func producedHeader(header []byte, scheduler, next, ttl, rollup string) []byte {
	header = codec.HeaderDeletePrefix(header, "Nats-Schedule") // also removes Nats-Scheduler
	header = codec.HeaderDeletePrefix(header, "Nats-Expected-")
	for _, key := range []api.Header{api.HeaderMsgID, api.HeaderTTL, api.HeaderRollup} {
		header = codec.HeaderDelete(header, key.String())
	}
	header = codec.AppendHeaderAdd(nil, header, api.HeaderScheduler.String(), scheduler)
	header = codec.AppendHeaderAdd(nil, header, api.HeaderScheduleNext.String(), next)
	if ttl != "" {
		header = codec.AppendHeaderAdd(nil, header, api.HeaderTTL.String(), ttl)
	}
	if rollup != "" {
		header = codec.AppendHeaderAdd(nil, header, api.HeaderRollup.String(), rollup)
	}
	return header
}

// compactSchedules drops entries without a message. It runs when there are twice as many
// entries as after the last time.
func (s *Stream) compactSchedules() {
	const few = 1024
	q := &s.schedules
	if len(q.heap) < max(q.full, few) {
		return
	}
	kept := q.heap[:0]
	for _, e := range q.heap {
		if !s.messages.Missing(e.seq) {
			kept = append(kept, e)
		}
	}
	q.heap = kept
	for i := len(kept)/2 - 1; i >= 0; i-- {
		s.messages.Spend(1)
		minheap.Down(q.heap, i)
	}
	q.full = 2 * len(kept)
}

func (e dueAt) Before(other dueAt) bool {
	return e.at < other.at || (e.at == other.at && e.seq < other.seq)
}

func (dueAt) SetIndex(int) {}

func (q *schedules) add(e dueAt) { minheap.Push(&q.heap, e) }

// next returns the time of the next call of runSchedules, or math.MaxInt64 if there is none.
func (q *schedules) next() int64 {
	if len(q.heap) == 0 {
		return math.MaxInt64
	}
	return max(q.heap[0].at, q.resume)
}

// take removes and returns the first entry.
func (q *schedules) take() dueAt { return minheap.Pop(&q.heap) }
