package broker

import (
	"time"

	"peregrine/account"
	"peregrine/codec/mqtt"
	"peregrine/internal/protocols/mqtt/message"
	"peregrine/internal/protocols/mqtt/topic"
	"peregrine/jetstream/api"
	"peregrine/sublist"
)

// A session sends nothing while backlogMax bytes wait for its socket. It looks again after backlogDelay.
const (
	backlogMax   = 1 << 20
	backlogDelay = 20 * time.Millisecond
)

// pump sends and reads as much as the window of s allows.
func (b *Broker) pump(s *session) {
	f := s.flight
	if f == nil {
		return
	}
	if f.trim(); s.online() {
		b.sendMemory(s)
		b.continueScan(s)
		f.trim()
		b.readQueue(s)
		b.returnEntries(s)
	}
	switch {
	case f.urgent, f.unpurged >= purgeEntries:
		b.settle(s)
	case f.unpurged > 0, f.windowDirty, f.byID != nil && len(f.window) == 0:
		b.wakeIn(s, settleDelay)
	}
}

// room returns the number of deliveries that s may send now. fresh is false for repetitions, which are in the window already.
func (b *Broker) room(s *session, fresh bool) int {
	f, limit := s.flight, b.windowOf(s.link)
	n := limit - f.open
	if fresh {
		n = min(n, limit+windowSlack-len(f.window), 0xffff-len(f.byID))
	}
	if n <= 0 || b.congested(s) {
		return 0
	}
	return n
}

func (b *Broker) congested(s *session) bool {
	if s.link.Peer.Backlog() < backlogMax {
		return false
	}
	b.wakeIn(s, backlogDelay)
	return true
}

// sendMemory sends the entries in memory, repetitions first.
func (b *Broker) sendMemory(s *session) {
	f := s.flight
	for i := 0; f.repeats > 0 && i < len(f.window) && f.window[i].seq == 0; i++ {
		if d := &f.window[i]; d.repeat {
			if b.room(s, false) == 0 {
				return
			}
			b.repeat(s, d, d.entry, &d.entry.job.Message)
		}
	}
	for len(f.memory) > 0 && b.room(s, true) > 0 {
		e := f.takeWaiting()
		for f.lastID++; f.lastID == 0 || f.find(f.lastID) != nil; {
			f.lastID++
		}
		if b.deliver(s, s.filters[e.filter], &e, &e.job.Message, f.lastID, false) {
			f.add(delivery{entry: &e, at: b.now.Nanos, id: f.lastID, qos: e.qos, phase: sent})
		} else {
			b.letGo(f, e.job)
		}
	}
	if len(f.memory) == 0 {
		f.memory = nil
	}
}

// deliver sends the first PUBLISH of an entry. It returns false if the entry is dropped instead. by is the filter
// of the entry, or nil if the client has unsubscribed.
func (b *Broker) deliver(s *session, by *filter, e *entry, m *message.Message, id uint16, dup bool) bool {
	return by != nil && by.State != suspended && !superseded(s.link, by, e, m) && b.transmit(s, by.Filter, e, m, id, dup)
}

// repeat sends the PUBLISH of a delivery again, also after an UNSUBSCRIBE.
func (b *Broker) repeat(s *session, d *delivery, e *entry, m *message.Message) {
	if by := s.filters[e.filter]; d.seq != 0 && by != nil && by.State == suspended {
		b.setAside(s, by, d.seq, *e, m)
	} else if !b.transmit(s, e.filter, e, m, d.id, true) {
		b.finishDelivery(s, d)
		return
	}
	d.repeat, d.at = false, b.now.Nanos
	s.flight.repeats--
}

// transmit sends a PUBLISH, unless the client may not or cannot get it.
func (b *Broker) transmit(s *session, filter string, e *entry, m *message.Message, id uint16, dup bool) bool {
	l := s.link
	if l.Rules != nil && !permits(l.Rules, filter, m.Subject) {
		return false
	}
	head := b.encoder.Head(m, &message.Delivery{
		Version: l.Version, QoS: e.qos, Dup: dup, Retain: e.retain, ID: id, SubscriptionID: e.subscriptionID, PacketMax: l.PacketMax,
	})
	if head == nil {
		return false
	}
	l.Peer.SendMessage(head, m.Payload)
	if e.qos > 0 {
		if s.flight.open++; l.Version == mqtt.V311 {
			b.wakeIn(s, b.settings.AckWait)
		}
	}
	return true
}

// permits reports whether a user may get a message through a filter. An entry may be older than the
// permissions, and its session may have had another user.
func permits(rules *account.Rules, filter string, subject []byte) bool {
	f, ok := topic.ParseFilter(filter)
	if !ok {
		return false
	}
	for _, pattern := range f.Subjects() {
		if sublist.SubsetMatch(subject, pattern) {
			return rules.MaySubscribe(pattern, f.Group) && rules.MayReceive(subject, f.Group)
		}
	}
	return false
}

// pushed takes a republished entry.
func (b *Broker) pushed(key []byte, m *message.Message) {
	seq, before, _ := origin(m.Header)
	b.noteDurable(seq)
	if s := b.sessions[string(key)]; s != nil && s.online() && s.stored {
		b.arrived(s, seq, before, func() bool { return b.offerStored(s, seq, m.Payload) })
		b.grown(s, len(m.Payload))
	}
}

// handOver takes an entry that the stream has confirmed. A server without links is the only writer, so it needs no push: it
// has the message, and it knows the entry before this one.
func (b *Broker) handOver(w *written, seq uint64) {
	b.noteDurable(seq)
	s := w.session
	defer b.grown(s, w.job.Message.Size())
	if s.stopPushes != nil || !s.online() || !s.stored {
		return
	}
	before := s.flight.pushed
	if before == 0 && s.flight.behind {
		before = seq // unknown
	}
	b.arrived(s, seq, before, func() bool { return b.offer(s, seq, s.filters[w.filter], &w.entry, &w.job.Message) })
}

// arrived offers a new entry to the window if the entry before it has been read (I6). Otherwise the session is behind.
func (b *Broker) arrived(s *session, seq, before uint64, offer func() bool) {
	f := s.flight
	f.pushed = max(f.pushed, seq)
	if seq > f.read {
		f.behind = before > f.read || !offer() || f.pushed > seq
	}
	b.touch(s)
}

// reading is a direct get of entries.
type reading struct {
	pushed  uint64 // flight.pushed at its start
	refused bool   // an entry had to wait, so the later ones are ignored
}

// readQueue starts a direct get if the session is behind and has room.
func (b *Broker) readQueue(s *session) {
	f := s.flight
	if !f.behind || f.stuck || f.reading != nil || len(f.memory) > 0 {
		return
	}
	room := b.room(s, f.repeats == 0)
	if room == 0 || !b.mayFetch(s) {
		return
	}
	r := &reading{pushed: f.pushed}
	f.reading = r
	current := func() bool { return s.flight == f && f.reading == r && s.online() }
	request := api.MsgGetRequest{Seq: f.read + 1, NextFor: b.subjectOf(s, queueToken), Batch: min(room, readEntries)}
	b.fetch(b.streams.messages.name, request, func(seq uint64, m *message.Message) {
		r.refused = r.refused || !current() || !b.offerStored(s, seq, m.Payload)
	}, func(pending uint64, err error) {
		if !current() {
			return
		}
		f.reading = nil
		switch {
		case err != nil:
			b.complain("read the messages of a session", err)
			f.stuck = true
			b.wakeIn(s, retryDelay)
		case !r.refused && pending == 0:
			b.dropMissing(s, f.top+1)
			f.behind = f.pushed > max(r.pushed, f.read)
		}
		b.touch(s)
	})
}

// readEntries bounds the entries of one direct get.
const readEntries = 1024

// offerStored is offer for the stored form of an entry, which is borrowed. A damaged entry is dropped.
func (b *Broker) offerStored(s *session, seq uint64, payload []byte) bool {
	var e storedEntry
	if !e.parse(payload) {
		b.complain("read a message of a session", errAnswer)
		e = storedEntry{}
	}
	by := s.filters[string(e.filterText)]
	if seq <= s.flight.top {
		e.filter = string(e.filterText)
	}
	return b.offer(s, seq, by, &e.entry, &e.message)
}

// offer passes the next stored entry to the window. It returns false if the entry has to wait. by is as for deliver.
func (b *Broker) offer(s *session, seq uint64, by *filter, e *entry, m *message.Message) bool {
	f := s.flight
	if seq <= f.read {
		return true
	}
	if seq <= f.top {
		if d := f.find(idOf(seq)); d != nil && d.seq == seq && d.repeat {
			if f.stuck = b.room(s, false) == 0; f.stuck {
				return false
			}
			b.repeat(s, d, e, m)
		}
		f.read = seq
		return true
	}
	b.dropMissing(s, seq)
	if e.qos == 2 && seq > b.streams.messages.durable {
		// A direct get also finds entries that a crash would remove. The answer to a later write proves that this one stays.
		f.stuck, f.urgent = true, true
		return false
	}
	id := idOf(seq)
	if f.stuck = len(f.memory) > 0 || b.room(s, true) == 0 || f.find(id) != nil; f.stuck {
		return false
	}
	d := delivery{seq: seq, at: b.now.Nanos, id: id, qos: e.qos}
	if by != nil && by.State == suspended {
		b.setAside(s, by, seq, *e, m)
		d.phase = sent
	} else if b.deliver(s, by, e, m, id, seq <= f.doubted) {
		d.phase = sent
	}
	f.add(d)
	f.read, f.top = seq, seq
	return true
}

// dropMissing ends the deliveries below seq that still wait for their repetition: the stream has removed their entries.
func (b *Broker) dropMissing(s *session, seq uint64) {
	f := s.flight
	for i := 0; f.repeats > 0 && i < len(f.window); i++ {
		if d := &f.window[i]; d.repeat && d.seq != 0 && d.seq < seq {
			if b.finishDelivery(s, d); d.seq < f.cut {
				b.dropped(s, 1)
			}
		}
	}
}
