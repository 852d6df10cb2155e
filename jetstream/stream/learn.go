package stream

import (
	"errors"
	"maps"
	"slices"
	"time"

	"peregrine/internal/formats/idlist"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/store"
	"peregrine/jetstream/stream/schedule"
)

// learning is the state of reading stored messages after a restart. The headers of
// messages contain the message ids of the duplicate window and the schedules. A stream
// without headers has nothing to learn. The stream's owner reads the messages, on another
// goroutine if they are on disk:
//
//	Unlearnt: views ─▶ somebody reads them ─▶ Learn, in order ─▶ Unlearnt … until none
//
// First come the messages of the duplicate window, and then, for schedules, all earlier
// ones.
type learning struct {
	stage      learningStage
	next, last store.Seq
	window     store.Seq // first sequence of the duplicate window
	now        int64
	postponed  bool   // a failed read has interrupted startLearning, so Unlearnt repeats it
	listed     []byte // from the last call of LearnRemoved

	schedules map[string]learntSchedule // by subject
	fired     map[string]int64          // next times of schedules that have fired, by their subjects
}

type learntSchedule struct {
	dueAt
	schedule schedule.Schedule
}

type learningStage uint8

const (
	learned learningStage = iota
	learnWindow
	learnEarlier
)

// startLearning finds out whether there is anything to learn, and where the duplicate
// window begins.
func (s *Stream) startLearning(now int64) error {
	s.learning = learning{}
	err := s.findWindow(now)
	if errors.Is(err, store.ErrUnavailable) {
		s.learning = learning{stage: learnWindow, now: now, postponed: true}
	}
	return err
}

func (s *Stream) findWindow(now int64) error {
	msgs, _ := s.messages.Held()
	first, last := s.messages.Bounds()
	if msgs == 0 {
		return nil
	}
	from, err := s.messages.NextHeader(first)
	if err != nil {
		return ignoreMissing(err)
	}
	if s.ids.window > 0 {
		at, err := s.messages.SequenceFromTime(now - s.ids.window)
		if err != nil {
			return err
		}
		from = min(max(from, at), last)
	} else {
		from = last
	}
	if k := s.options.IDs; k != nil && !s.config.AllowMsgSchedules {
		if last = min(last, k.KeptFrom()-1); from > last {
			return nil
		}
	}
	s.learning = learning{stage: learnWindow, next: from, last: last, window: from, now: now}
	return nil
}

// recall adds the ids of Options.IDs, after the older ones were learnt from messages.
func (d *IDs) recall(now int64) {
	if d.options.IDs == nil {
		return
	}
	_, last := d.messages.Bounds()
	var previous store.Seq
	d.options.IDs.KeptIDs(func(id []byte, seq store.Seq, at int64) {
		if seq == previous {
			return
		}
		previous = seq
		if learnt, ok := d.find(id, at); !ok || learnt != seq {
			d.add(id, seq, min(at, now)) // an id from the future would keep all later ones
		}
		if seq == last {
			d.setLast(id)
		}
	})
}

// idsHandedOver bounds the bytes of ids that KeepNewest passes on. A checkpoint of a replica has no room for more.
const idsHandedOver = 32 << 20

// Replicate sets Options.IDs of a stream that has had none. The keeper gets the open fast batches, and the newest ids.
// The next leader cannot rely on their messages, which may be gone by then.
func (s *Stream) Replicate(k IDKeeper) {
	s.options.IDs = k
	s.options.Saver = nil
	s.ids.KeepNewest()
	for _, id := range slices.Sorted(maps.Keys(s.batches.fast)) {
		s.batches.noteFast(s.batches.fast[id])
	}
	s.batches.Save()
}

// KeepNewest passes the newest ids to Options.IDs, if that is set. The owner calls it after it has learnt the ids of a restored stream.
func (d *IDs) KeepNewest() {
	if d.options.IDs == nil {
		return
	}
	oldest := len(d.chunks)
	for size := 0; oldest > 0 && size < idsHandedOver; oldest-- {
		size += len(d.chunks[oldest-1].list)
	}
	for id := range d.from(position(d.first+uint32(oldest)) << 32) {
		d.keep(id.ID, id.Seq, id.Time)
	}
}

// Learning reports whether message ids are still missing. While they are, the stream must not receive messages.
func (s *Stream) Learning() bool {
	return s.learning.stage == learnWindow
}

// learnBytes is the size of the messages after which Unlearnt returns.
const learnBytes = 512 << 10

// Unlearnt appends views of the next messages for Learn to out, up to its capacity. If it
// appends none, learning is complete.
func (s *Stream) Unlearnt(out []store.View) ([]store.View, error) {
	l := &s.learning
	if l.postponed {
		now := l.now
		if err := s.startLearning(now); err != nil {
			return out, err
		}
		if !s.Learning() {
			s.ids.recall(now)
		}
	}
	for bytes := 0; l.stage != learned && len(out) < cap(out) && bytes < learnBytes; {
		seq, err := s.messages.NextHeader(l.next)
		if err = ignoreMissing(err); err != nil {
			return out, err
		}
		if seq == 0 || seq > l.last {
			if len(out) > 0 {
				break // the stage ends when these messages are learnt
			}
			s.nextStage()
			continue
		}
		v, err := s.messages.View(seq)
		if err != nil {
			return out, err
		}
		out = append(out, v)
		bytes += v.Size()
		l.next = seq + 1
	}
	return out, nil
}

// nextStage continues with the messages before the window, or ends the
// learning.
func (s *Stream) nextStage() {
	l := &s.learning
	if l.stage == learnWindow {
		s.ids.recall(l.now)
	}
	if l.stage == learnWindow && s.config.AllowMsgSchedules {
		first, _ := s.messages.Bounds()
		l.stage = learnEarlier
		l.next = first
		l.last = l.window - 1
		return
	}
	for subject, learnt := range l.schedules {
		if at, ok := l.fired[subject]; ok {
			learnt.at = at
		}
		s.schedules.add(dueAt{soonEnough(learnt.schedule, learnt.at, l.now), learnt.seq}) // the order does not matter for a heap
	}
	*l = learning{}
}

// Learn reads the header of a message. The message may have been removed
// meanwhile.
func (s *Stream) Learn(m *store.Message) error {
	l := &s.learning
	var h api.Headers
	h.Parse(m.Header)
	if id := s.decider.learntID(m, &h); id != nil && l.stage == learnWindow {
		if k := s.options.IDs; (k == nil || m.Seq < k.KeptFrom()) && m.Seq != s.ids.newest { // or LearnRemoved has added it
			s.ids.addListed(id, m.Seq, min(m.Time, l.now), l.listed)
		}
		if expires(m.TTL) {
			s.ids.due = m.Seq
		}
		if _, last := s.messages.Bounds(); m.Seq == last {
			s.ids.setLast(id)
		}
	}
	if s.config.AllowMsgSchedules && h.Set.Any(scheduleHeaders) {
		s.learnSchedule(m, &h)
	}
	return nil
}

// LearnRemoved is Learn for an id that the owner has kept apart from its message. It has an effect only if Learn cannot find the id,
// and no IDKeeper has it. The owner calls it before Learn of the same message. The id is the first element of the idlist listed,
// which is shared.
func (s *Stream) LearnRemoved(listed []byte, now int64) {
	first, _, _ := idlist.Cut(listed)
	id, seq := first.ID, first.Seq
	at := min(first.Time, now) // an id from the future would keep all later ones
	if s.Learning() {
		s.learning.listed = listed
	}
	if k := s.options.IDs; k != nil {
		if learnt, known := s.ids.find(id, at); (known && learnt >= seq) || seq >= k.KeptFrom() {
			return
		}
	}
	_, last := s.messages.Bounds()
	if len(id) == 0 || seq > last || !(idlist.IsUnmarkedCopy(id) || s.messages.Missing(seq)) {
		return
	}
	s.ids.addListed(id, seq, at, listed)
	if seq == last {
		s.ids.setLast(id)
	}
}

func (s *Stream) learnSchedule(m *store.Message, h *api.Headers) {
	l := &s.learning
	if l.schedules == nil {
		l.schedules = make(map[string]learntSchedule)
		l.fired = make(map[string]int64)
	}
	if scheduler := h.Value(m.Header, api.HeaderScheduler); scheduler != nil {
		at, err := time.Parse(time.RFC3339Nano, string(h.Value(m.Header, api.HeaderScheduleNext)))
		if err == nil && nanos.Of(at) > l.fired[string(scheduler)] {
			l.fired[string(scheduler)] = nanos.Of(at)
		}
	}
	sch, some, _ := scheduleOf(m.Header, h)
	if !some || l.schedules[string(m.Subject)].seq > m.Seq {
		return
	}
	if next, ok := sch.Next(time.Unix(0, m.Time), time.Unix(0, l.now)); ok {
		l.schedules[string(m.Subject)] = learntSchedule{dueAt{nanos.Of(next), m.Seq}, sch}
	}
}
