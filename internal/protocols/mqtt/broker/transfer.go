package broker

import (
	"bytes"
	"cmp"

	"peregrine/internal/protocols/mqtt/message"
	"peregrine/internal/protocols/mqtt/topic"
	"peregrine/jetstream/api"
	"peregrine/sublist"
)

// transfers gives the messages of a member that has left a shared subscription to another member (I14). The first of these takes one:
//
//	a connected session that this broker knows: its own ones, and the kept ones of all servers
//	a clean session of another broker, which that broker chooses
//	an absent session
//
// A message of QoS 2 is passed on only if its delivery has certainly not begun (MQTT-4.8.2-5).
type transfers struct {
	*env
	broker   *Broker
	calls    *calls
	fan      *fanOut
	filters  *filterIndex
	requests *requests
	streams  *streams
}

// transfer is one message that looks for a member.
type transfer struct {
	job     *Job // its end reports that a member has the message, or that there is none
	group   string
	from    *session // may be nil
	brokers []string // have not been asked yet
}

// leftover is what remains to do for the stored entries of a session that has ended.
type leftover struct {
	progress *inflight // nil: unknown
	passed   uint64    // the messages up to this sequence have been handled
}

// passMemory passes on the entries in memory that the client has not acknowledged.
func (tr *transfers) passMemory(s *session) {
	f := s.inflight
	if f == nil || !s.shared {
		return
	}
	for i := range f.window {
		if e := f.window[i].entry; e != nil && e.qos == 1 {
			tr.passEntry(s, e, &e.job.Message, func(error) {})
		}
	}
	for i := range f.memory {
		tr.passEntry(s, &f.memory[i], &f.memory[i].job.Message, func(error) {})
	}
}

// passStored passes on the stored entries of an ended session below a sequence, or all if below is 0. After an error, the caller
// tries again. The copies may use a reserve of the storage, so the entries of one read are purged before the next read. An entry whose
// copy the stream still refuses is lost, because only the purge can make room.
func (tr *transfers) passStored(s *session, below uint64, done func(error)) {
	l := s.leftover
	if l == nil {
		done(nil)
		return
	}
	epoch := s.epoch
	last := l.passed
	waits := 1
	more := false
	failure := error(nil)
	step := func(err error) {
		waits--
		failure = cmp.Or(failure, err)
		switch {
		case waits > 0:
		case s.epoch != epoch:
			done(errGone)
		case failure != nil:
			done(failure)
		case more:
			l.passed = last
			tr.purgePassed(s, last, below, done)
		default:
			l.passed = last
			done(nil)
		}
	}
	reachedEnd := false
	request := api.MsgGetRequest{Seq: l.passed + 1, NextFor: tr.streams.subjectOf(s, ".*"), Batch: scanMessages}
	tr.requests.fetch(tr.streams.messages.name, request, func(seq uint64, m *message.Message) {
		reachedEnd = s.epoch != epoch || (below != 0 && seq >= below)
		if reachedEnd {
			return
		}
		last = seq
		var e storedEntry
		if !l.due(seq, m, &e) {
			return
		}
		waits++
		e.filter = string(e.filterText)
		tr.passEntry(s, &e.entry, &e.message, func(err error) {
			if !temporary(err) {
				err = nil
			}
			step(err)
		})
	}, func(pending uint64, err error) {
		more = pending > 0 && !reachedEnd
		step(err)
	})
}

// purgePassed removes the entries that passStored has handled, and continues with the next ones.
func (tr *transfers) purgePassed(s *session, passed, below uint64, done func(error)) {
	epoch := s.epoch
	tr.streams.purge(tr.streams.subjectOf(s, queueToken), passed+1, func(err error) {
		if err != nil || s.epoch != epoch {
			done(cmp.Or(err, errGone))
			return
		}
		tr.passStored(s, below, done)
	})
}

// due reports whether a message of the session is an entry that another member may get, and parses it into e.
func (l *leftover) due(seq uint64, m *message.Message, e *storedEntry) bool {
	queued := bytes.HasSuffix(m.Subject, []byte(queueToken))
	if (!queued && !bytes.Contains(m.Subject, []byte(asideToken))) || !e.parse(m.Payload) {
		return false
	}
	f := l.progress
	switch {
	case !queued || f == nil || f.lost:
		return e.qos == 1
	case seq > f.top:
		return e.qos == 1 || seq > f.maybeSent
	}
	d := f.find(idOf(seq))
	return d != nil && d.seq == seq && d.qos == 1
}

// passLate handles an entry that has just been stored. If its session has ended meanwhile, the session's owner may have missed it.
func (tr *transfers) passLate(w *written) {
	if s := w.session; w.qos == 1 && !s.online() && isShared(w.filter) && s.filters[w.filter] == nil {
		parsed, _ := topic.ParseFilter(w.filter)
		tr.passJob(w.job, parsed.Group, 1)
	}
}

// passJob passes on the message of j, whose member has left since it was chosen. j waits for that.
func (tr *transfers) passJob(j *Job, group string, qos uint8) {
	j.waits++
	tr.pass(&transfer{group: group, job: &Job{QoS: qos, Message: j.Message, done: func(err error) { tr.broker.finish(j, err) }}})
}

// passEntry passes on an entry of s, if its filter is shared. m is borrowed. done may run at once.
func (tr *transfers) passEntry(s *session, e *entry, m *message.Message, done func(error)) {
	parsed, _ := topic.ParseFilter(e.filter)
	if parsed.Group == "" {
		done(nil)
		return
	}
	tr.pass(&transfer{group: parsed.Group, from: s, job: &Job{QoS: e.qos, Message: m.Clone(), done: done}})
}

func (tr *transfers) pass(t *transfer) {
	tr.broker.begin(t.job)
	if tr.settings.Linked && tr.host.Interested(AppendMarker(nil, tr.streams.messages.id, t.job.Message.Subject)) {
		t.brokers = tr.calls.others()
	}
	tr.proceed(t)
}

// proceed gives the message to a member, or asks the next broker.
func (tr *transfers) proceed(t *transfer) {
	j := t.job
	member, preference := tr.choose(t)
	if preference >= preferenceBusy || len(t.brokers) == 0 {
		tr.give(j, member)
		return
	}
	boot := t.brokers[0]
	t.brokers = t.brokers[1:]
	tr.calls.send(boot, &call{Group: t.group}, (&entry{qos: j.QoS}).appendTo(nil, &j.Message), func(ok bool, err error) {
		if ok || (j.QoS == 2 && err == errTimeout) { // the latter may have arrived
			tr.broker.finish(j, nil)
		} else {
			tr.proceed(t)
		}
	})
}

func (tr *transfers) choose(t *transfer) (member *filter, preference int) {
	var matched sublist.Result[target]
	tr.filters.index.Match(t.job.Message.Subject, &matched)
	return tr.fan.choose(membersOf(&matched, t.group), t.job, false, t.from)
}

// give ends the search. member is nil if the group has none.
func (tr *transfers) give(j *Job, member *filter) {
	if member != nil {
		j.moved = true
		e := entryFor(j, member)
		tr.broker.enqueue(member.session, &e, new(atomicBatch))
	}
	tr.broker.finish(j, nil)
}

// take gives the stored form of another broker's entry to a connected member. body is borrowed.
func (tr *transfers) take(group string, body []byte, answer func(taken bool)) {
	var e storedEntry
	if !e.parse(body) || !sublist.IsValidPublishSubject(e.message.Subject) {
		answer(false)
		return
	}
	j := &Job{QoS: e.qos, Message: e.message.Clone(), done: func(err error) { answer(err == nil) }}
	member, preference := tr.choose(&transfer{group: group, job: j})
	if preference < preferenceBusy {
		answer(false)
		return
	}
	tr.broker.begin(j)
	tr.give(j, member)
}
