package broker

import (
	"cmp"
	"slices"
	"strconv"

	"peregrine/account"
	"peregrine/codec"
	"peregrine/internal/protocols/mqtt/message"
	"peregrine/jetstream/api"
)

// A session keeps a filter that the permissions or limits of its connection do not allow. Such a filter gets no new messages.
// Its entries would block the queue, so they move to a subject of their own. They return when a connection may have the filter.
//
//	active ─ not allowed ─▶ suspended ─ allowed ─▶ returning ─ no entry is left ─▶ active

// The values of Subscription.State.
const (
	active = iota
	suspended
	returning
)

// Review gives a connection new permissions. denied names all filters of the session that the connection may not have.
func (b *Broker) Review(c *Conn, rules *account.Rules, denied []string) {
	if rules != c.Rules {
		c.Rules = rules
		c.user = userKeys{}
	}
	s := c.session
	if s == nil || !c.ready {
		return
	}
	slices.Sort(denied)
	var changed []string
	for text, f := range s.filters {
		if _, is := slices.BinarySearch(denied, text); is != (f.State == suspended) || f.State == returning {
			changed = append(changed, text)
		}
	}
	slices.Sort(changed)
	s.inflight.returning = nil
	for _, text := range changed {
		sub := s.filters[text].Subscription
		if _, is := slices.BinarySearch(denied, text); is {
			sub.State = suspended
		} else {
			sub.State = b.revive(s, text)
		}
		b.filters.set(s, sub)
	}
	b.noteDenied(s)
	b.saveFilters(s, changed, nil)
}

// revive returns the next state of a filter that is not active and has become allowed.
func (b *Broker) revive(s *session, text string) uint8 {
	if !s.stored {
		return active
	}
	if f := s.inflight; len(f.returning) < FiltersMax || !slices.Contains(f.returning, text) {
		f.returning = append(f.returning, text)
	}
	b.scheduler.touch(s)
	return returning
}

// move stores a copy of the entry with the sequence seq. The message id prevents a second copy after a crash.
func (b *Broker) move(s *session, subject string, seq uint64, payload []byte, done func(seq uint64, err error)) {
	f := s.inflight
	header := codec.AppendHeaderLine(codec.AppendHeaderStart(nil), "Nats-Msg-Id", "moved-"+strconv.FormatUint(seq, 10))
	f.moving++
	s.writes++
	b.requests.write([]byte(subject), codec.AppendHeaderEnd(header), payload, func(seq uint64, err error) {
		f.moving--
		s.writes--
		if err != nil {
			b.complain("move a message of a suspended filter", err)
		}
		b.streams.noteDurable(seq)
		done(seq, err)
		b.scheduler.touch(s)
		b.advance(s)
	})
}

// setAside moves an entry of a suspended filter out of the queue. The window treats the entry as sent until the copy is stored.
func (b *Broker) setAside(s *session, by *filter, seq uint64, e entry, m *message.Message) {
	f := s.inflight
	e.filter = by.Filter
	f.open++
	b.move(s, b.streams.asideSubject(s, by.Filter), seq, e.appendTo(nil, m), func(_ uint64, err error) {
		if d := f.find(idOf(seq)); err == nil && s.inflight == f && d != nil && d.seq == seq {
			b.sender.finishDelivery(s, d)
			f.stuck = false
		}
	})
}

// returnEntries moves the next entries of a returning filter to the end of the queue.
func (b *Broker) returnEntries(s *session) {
	f := s.inflight
	for len(f.returning) > 0 && (s.filters[f.returning[0]] == nil || s.filters[f.returning[0]].State != returning) {
		f.returning = f.returning[1:]
	}
	switch {
	case len(f.returning) == 0 || f.moving > 0:
		return
	case f.returnAt > b.now.Nanos:
		b.scheduler.wakeAt(s, f.returnAt)
		return
	case !b.sender.mayFetch(s):
		return
	}
	r := &returnRead{session: s, inflight: f, filter: f.returning[0], waits: 1}
	f.moving++
	request := api.MsgGetRequest{Seq: 1, NextFor: b.streams.asideSubject(s, r.filter), Batch: scanMessages}
	b.requests.fetch(b.streams.messages.name, request, func(seq uint64, m *message.Message) {
		if s.inflight != f {
			return
		}
		r.last = seq
		r.waits++
		b.move(s, b.streams.subjectOf(s, queueToken), seq, m.Payload, func(seq uint64, err error) {
			if err == nil && s.inflight == f && s.online() {
				b.sender.arrived(s, seq, seq, func() bool { return false })
			}
			b.returned(r, err)
		})
	}, func(_ uint64, err error) { b.returned(r, err) })
}

// returnRead is one read of the entries of a returning filter.
type returnRead struct {
	session  *session
	inflight *inflight
	filter   string
	last     uint64 // the sequence of the last entry that was found
	waits    int    // the read, and the writes of the copies
	err      error
}

// returned ends one thing that r waits for.
func (b *Broker) returned(r *returnRead, err error) {
	s := r.session
	f := r.inflight
	r.err = cmp.Or(r.err, err)
	if r.waits > 1 {
		r.waits--
		return
	}
	end := func(err error) {
		f.moving--
		if err != nil {
			f.returnAt = b.now.Nanos + int64(retryDelay)
		}
		b.scheduler.touch(s)
	}
	switch by := s.filters[r.filter]; {
	case r.err != nil || s.inflight != f:
	case r.last != 0:
		b.streams.purge(b.streams.asideSubject(s, r.filter), r.last+1, end)
		return
	case by != nil && by.State == returning:
		by.State = active
		b.saveFilters(s, []string{r.filter}, nil)
	}
	end(r.err)
}

// dropAside removes the entries of a filter that the client has dropped. After a failure they stay until the end of the session.
func (b *Broker) dropAside(s *session, f *filter) {
	if f != nil && f.State != active && s.stored {
		b.streams.purge(b.streams.asideSubject(s, f.Filter), 0, func(error) {})
	}
}
