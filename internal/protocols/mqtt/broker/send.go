package broker

import (
	"slices"
	"time"

	"peregrine/account"
	"peregrine/codec/mqtt"
	"peregrine/internal/protocols/mqtt/message"
	"peregrine/internal/protocols/mqtt/topic"
	"peregrine/jetstream/api"
	"peregrine/sublist"
)

// sender moves entries into the windows of the sessions, and sends and repeats their packets.
type sender struct {
	*env
	broker    *Broker
	limits    *queueLimits
	memory    *memoryBudget
	requests  *requests
	scheduler *scheduler
	streams   *streams
	transfers *transfers

	starved []*session // wait for their turn to read from a stream
	recent  recentEntries
}

// A session sends nothing while backlogMax bytes wait for its socket. It looks again after backlogDelay.
const (
	backlogMax   = 1 << 20
	backlogDelay = 20 * time.Millisecond
)

// pump sends and reads as much as the window of s allows.
func (b *Broker) pump(s *session) {
	f := s.inflight
	if f == nil {
		return
	}
	f.trim()
	if s.online() {
		b.sender.sendMemory(s)
		b.sender.sendRecent(s)
		b.scanner.proceed(s)
		f.trim()
		b.sender.readQueue(s)
		b.returnEntries(s)
	}
	switch {
	case f.urgent, f.unpurged >= purgeEntries:
		b.settle(s)
	case f.unpurged > 0, f.windowDirty, f.window != nil && len(f.window) == 0:
		b.scheduler.wakeIn(s, settleDelay)
	}
}

// room returns the number of deliveries that s may send now. fresh is false for repetitions, which are in the window already.
func (sd *sender) room(s *session, fresh bool) int {
	return sd.roomWithin(s, sd.windowOf(s.conn), fresh)
}

// roomToPass is room for the entries of a shared subscription that the client has left. They do not wait for its acknowledgements.
func (sd *sender) roomToPass(s *session) int {
	const passingMax = 16 // each of them holds its message in memory
	return sd.roomWithin(s, sd.windowOf(s.conn)+passingMax, true)
}

func (sd *sender) roomWithin(s *session, limit int, fresh bool) int {
	f := s.inflight
	n := limit - f.open
	if fresh {
		n = min(n, limit+windowSlack-len(f.window), 0xffff-len(f.byID))
	}
	if n <= 0 || sd.congested(s) {
		return 0
	}
	return n
}

func (sd *sender) congested(s *session) bool {
	if s.conn.Peer.Backlog() < min(backlogMax, sd.share()/16) {
		return false
	}
	sd.scheduler.wakeIn(s, backlogDelay)
	return true
}

// sendMemory sends the entries in memory, repetitions first.
func (sd *sender) sendMemory(s *session) {
	f := s.inflight
	for i := 0; f.repeats > 0 && i < len(f.window) && f.window[i].seq == 0; i++ {
		if d := &f.window[i]; d.repeat {
			if sd.room(s, false) == 0 {
				return
			}
			sd.repeat(s, d, d.entry, &d.entry.job.Message)
		}
	}
	for len(f.memory) > 0 && sd.room(s, true) > 0 {
		e := f.takeWaiting()
		for f.lastID++; f.lastID == 0 || f.find(f.lastID) != nil; {
			f.lastID++
		}
		by := s.filters[e.filter]
		if sd.deliver(s, by, &e, &e.job.Message, f.lastID, false) {
			s.live.sent(e.filter, 0, &e, &e.job.Message)
			f.add(delivery{entry: &e, at: sd.now.Nanos, id: f.lastID, qos: e.qos, phase: sent})
			continue
		}
		sd.memory.release(f, e.job)
		if by == nil || by.State == suspended {
			sd.transfers.passEntry(s, &e, &e.job.Message, func(error) {})
		}
	}
	if len(f.memory) == 0 {
		f.memory = nil
	}
}

// deliver sends the first PUBLISH of an entry. It returns false if the entry is dropped instead. by is the filter
// of the entry, or nil if the client has unsubscribed. It may lower the QoS of the entry.
func (sd *sender) deliver(s *session, by *filter, e *entry, m *message.Message, id uint16, dup bool) bool {
	if s.conn.DowngradeQoS2 && !dup { // with dup, the client may be waiting for a PUBREL
		e.qos = min(e.qos, 1)
	}
	return by != nil && by.State != suspended && !superseded(s.conn, by, e, m) && sd.transmit(s, by.Filter, e, m, id, dup)
}

// repeat sends the PUBLISH of a delivery again, also after an UNSUBSCRIBE.
func (sd *sender) repeat(s *session, d *delivery, e *entry, m *message.Message) {
	if d.qos == 1 { // deliver may have lowered it
		e.qos = min(e.qos, 1)
	}
	if by := s.filters[e.filter]; d.seq != 0 && by != nil && by.State == suspended {
		sd.broker.setAside(s, by, d.seq, *e, m)
	} else if !sd.transmit(s, e.filter, e, m, d.id, true) {
		sd.finishDelivery(s, d)
		return
	}
	d.repeat = false
	d.at = sd.now.Nanos
	s.inflight.repeats--
}

// transmit sends a PUBLISH, unless the client may not or cannot get it.
func (sd *sender) transmit(s *session, filter string, e *entry, m *message.Message, id uint16, dup bool) bool {
	c := s.conn
	if c.Rules != nil && !permits(c.Rules, filter, m.Subject) {
		return false
	}
	head := sd.encoder.Head(m, &message.Delivery{
		Version: c.Version, QoS: e.qos, Dup: dup, Retain: e.retain, ID: id, SubscriptionID: e.subscriptionID, PacketMax: c.PacketMax,
	})
	if head == nil {
		return false
	}
	c.Peer.SendMessage(head, m.Payload)
	if e.qos > 0 {
		s.inflight.open++
		if c.Version == mqtt.V311 {
			sd.scheduler.wakeIn(s, sd.settings.AckWait)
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
	// Releases up to 0.4.0 have queued such entries for the levels * and >, which they took for wildcards.
	return rules.MaySubscribe(string(subject), f.Group) && rules.MayReceive(subject, f.Group)
}

// pushed takes a republished entry.
func (b *Broker) pushed(key []byte, m *message.Message) {
	seq, before, _ := origin(m.Header)
	b.streams.noteDurable(seq)
	if s := b.sessions[string(key)]; s != nil && s.online() && s.stored {
		b.sender.arrived(s, seq, before, func() bool { return b.sender.offerStored(s, seq, m.Payload) })
		b.limits.grown(s, len(m.Payload))
	}
}

// handOver takes an entry that the stream has confirmed. A server without links is the only writer, so it needs no push: it
// has the message, and it knows the entry before this one.
func (sd *sender) handOver(w *written, seq uint64) {
	sd.streams.noteDurable(seq)
	s := w.session
	defer sd.limits.grown(s, w.job.Message.Size())
	if s.stopPushes != nil || !s.online() || !s.stored {
		return
	}
	before := s.inflight.pushed
	if before == 0 && s.inflight.behind {
		before = seq // unknown
	}
	sd.arrived(s, seq, before, func() bool { return sd.offer(s, seq, s.filters[w.filter], &w.entry, &w.job.Message) })
	if seq > s.inflight.read {
		sd.keepRecent(s, recentEntry{w.entry, seq, before})
	}
}

// arrived offers a new entry to the window if the entry before it has been read (I6). Otherwise the session is behind.
func (sd *sender) arrived(s *session, seq, before uint64, offer func() bool) {
	f := s.inflight
	f.pushed = max(f.pushed, seq)
	if seq > f.read {
		f.behind = before > f.read || !offer() || f.pushed > seq
	}
	sd.scheduler.touch(s)
}

// reading is a direct get of entries.
type reading struct {
	pushed  uint64 // flight.pushed at its start
	refused bool   // an entry had to wait, so the later ones are ignored
}

// readQueue starts a direct get if the session is behind and has room.
func (sd *sender) readQueue(s *session) {
	f := s.inflight
	if !f.behind || f.stuck || f.reading != nil || len(f.memory) > 0 {
		return
	}
	room := sd.room(s, f.repeats == 0)
	if room == 0 && f.leaving {
		room = sd.roomToPass(s)
	}
	if room == 0 || !sd.mayFetch(s) {
		return
	}
	r := &reading{pushed: f.pushed}
	f.reading = r
	current := func() bool { return s.inflight == f && f.reading == r && s.online() }
	request := api.MsgGetRequest{Seq: f.read + 1, NextFor: sd.streams.subjectOf(s, queueToken), Batch: min(room, readEntries)}
	sd.requests.fetch(sd.streams.messages.name, request, func(seq uint64, m *message.Message) {
		r.refused = r.refused || !current() || !sd.offerStored(s, seq, m.Payload)
	}, func(pending uint64, err error) {
		if !current() {
			return
		}
		f.reading = nil
		switch {
		case err != nil:
			sd.complain("read the messages of a session", err)
			f.stuck = true
			sd.scheduler.wakeIn(s, retryDelay)
		case !r.refused && pending == 0:
			sd.dropMissing(s, f.top+1)
			f.behind = f.pushed > max(r.pushed, f.read)
			f.leaving = f.leaving && f.behind
		}
		sd.scheduler.touch(s)
	})
}

// readEntries bounds the entries of one direct get.
const readEntries = 1024

// offerStored is offer for the stored form of an entry, which is borrowed. A damaged entry is dropped.
func (sd *sender) offerStored(s *session, seq uint64, payload []byte) bool {
	var e storedEntry
	if !e.parse(payload) {
		sd.complain("read a message of a session", errAnswer)
		e = storedEntry{}
	}
	by := s.filters[string(e.filterText)]
	if seq <= s.inflight.top || by == nil {
		e.filter = string(e.filterText)
	}
	return sd.offer(s, seq, by, &e.entry, &e.message)
}

// offer passes the next stored entry to the window. It returns false if the entry has to wait. by is as for deliver.
func (sd *sender) offer(s *session, seq uint64, by *filter, e *entry, m *message.Message) bool {
	f := s.inflight
	if seq <= f.read {
		return true
	}
	if seq <= f.top {
		if d := f.find(idOf(seq)); d != nil && d.seq == seq && d.repeat {
			if f.stuck = sd.room(s, false) == 0; f.stuck {
				return false
			}
			sd.repeat(s, d, e, m)
			s.live.sent(e.filter, seq, e, m)
		}
		f.read = seq
		return true
	}
	sd.dropMissing(s, seq)
	if e.qos == 2 && seq > sd.streams.messages.durable {
		// A direct get also finds entries that a crash would remove. The answer to a later write proves that this one stays.
		f.stuck, f.urgent = true, true
		return false
	}
	id := idOf(seq)
	passes := by == nil && isShared(e.filter) && (e.qos == 1 || seq > f.maybeSent)
	room := sd.room(s, true)
	if passes {
		room = sd.roomToPass(s)
	}
	if f.stuck = len(f.memory) > 0 || room == 0 || f.find(id) != nil; f.stuck {
		return false
	}
	d := delivery{seq: seq, at: sd.now.Nanos, id: id, qos: e.qos}
	if passes {
		defer sd.passUnsubscribed(s, seq, e, m) // it needs the delivery in the window
		d.phase = sent
	} else if by != nil && by.State == suspended {
		sd.broker.setAside(s, by, seq, *e, m)
		d.phase = sent
	} else if sd.deliver(s, by, e, m, id, seq <= f.maybeSent) {
		s.live.sent(by.Filter, seq, e, m)
		d.qos = e.qos
		d.phase = sent
	}
	f.add(d)
	f.read, f.top = seq, seq
	return true
}

// leave passes on the unsent entries of the shared subscriptions that the client has left, even if its window is full.
func (sd *sender) leave(s *session) {
	f := s.inflight
	if f == nil || !s.online() {
		return
	}
	var left []entry
	f.memory = slices.DeleteFunc(f.memory, func(e entry) bool {
		passes := isShared(e.filter) && s.filters[e.filter] == nil
		if passes {
			left = append(left, e)
		}
		return passes
	})
	for i := range left {
		e := &left[i]
		f.waitingBytes -= int64(e.job.Message.Size())
		sd.memory.release(f, e.job)
		sd.transfers.passEntry(s, e, &e.job.Message, func(error) {})
	}
	f.leaving = s.stored
	f.stuck = false
	sd.scheduler.touch(s)
}

// passUnsubscribed gives a stored entry to another member, because the client has left the group. The window treats the entry as sent
// until that member has it.
func (sd *sender) passUnsubscribed(s *session, seq uint64, e *entry, m *message.Message) {
	f := s.inflight
	f.open++
	sd.transfers.passEntry(s, e, m, func(err error) {
		if d := f.find(idOf(seq)); !temporary(err) && s.inflight == f && d != nil && d.seq == seq {
			sd.finishDelivery(s, d)
			f.stuck = false
			sd.scheduler.touch(s)
		}
	})
}

// dropMissing ends the deliveries below seq that still wait for their repetition: the stream has removed their entries.
func (sd *sender) dropMissing(s *session, seq uint64) {
	f := s.inflight
	for i := 0; f.repeats > 0 && i < len(f.window); i++ {
		if d := &f.window[i]; d.repeat && d.seq != 0 && d.seq < seq {
			sd.finishDelivery(s, d)
			if d.seq < f.cut {
				sd.limits.dropped(s, 1)
			}
		}
	}
}

// mayFetch reports whether s may start a direct get now. Otherwise s is touched when its turn has come.
func (sd *sender) mayFetch(s *session) bool {
	if sd.requests.fetches < fetchesMax && !sd.requests.full() {
		return true
	}
	if !s.starved {
		s.starved = true
		sd.starved = append(sd.starved, s)
	}
	return false
}

func (b *Broker) feedStarved() {
	for len(b.sender.starved) > 0 && b.requests.fetches < fetchesMax && !b.requests.full() {
		s := b.sender.starved[0]
		b.sender.starved[0] = nil
		b.sender.starved = b.sender.starved[1:]
		s.starved = false
		b.pump(s)
	}
}

// readAgain makes a connected session look for entries whose pushes it has not got.
func (sd *sender) readAgain(s *session) {
	if s.online() && s.stored {
		s.inflight.behind = true
		s.inflight.reading = nil
		sd.clearRecent()
		sd.scheduler.touch(s)
	}
}
