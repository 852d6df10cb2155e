package broker

import (
	"maps"
	"slices"
	"time"
)

// A broker with links takes the will of another one in two cases.
//
// The client has connected here. The broker asks the owner to end its connection, because only the owner knows whether the client
// has just said DISCONNECT. It takes the will if the owner does not react.
//
// The owner has gone. Brokers send heartbeats, but the fault may be that of the listener, or of the link between the two. So a
// broker challenges a silent owner with a record, and takes its wills only if the stream has no record of the owner afterwards.

// brokerPrefix precedes Broker.boot in the id of a challenge or its answer.
const brokerPrefix = willPrefix + willPrefix

const (
	beatInterval = time.Second
	// readLease is the time after a heartbeat for which the connections are read. It is shorter than quietTime.
	readLease = 1500 * time.Millisecond
	// quietTime is the silence after which a CONNECT waits no longer for the owner of its will.
	quietTime = 2 * time.Second
	// yieldTime bounds that wait for an owner that sends heartbeats.
	yieldTime = 3 * time.Second
	// abandonTime is the age from which the client of a CONNECT may have given up. It is longer than yieldTime.
	abandonTime = 4 * time.Second
	// suspectTime is the silence before a challenge, and answerTime the time for the answer.
	suspectTime = 3 * time.Second
	answerTime  = 2 * time.Second
)

// presence is what a broker knows about the others, and about its own pauses.
type presence struct {
	owners               map[string]*owner // by their boot
	tickAt               int64             // 0: the broker has no reason to tick
	beatAt               int64             // when the last heartbeat has left; 0: none is needed
	tickedAt             int64             // of the last tick, if another one follows
	stoppedAt, resumedAt int64             // the begin and the end of the last pause
	disturbedAt          int64             // of the last election
	paused               bool              // the process has stood still, and the directory has not been read since
	held                 []func()          // wait for the end of paused
	unstored             bool              // a will may have no record, because a server has had an older release
	answering            bool
}

// owner is another broker.
type owner struct {
	boot    string
	heardAt int64
	wills   int
	askedAt int64 // when the stream has confirmed the challenge; 0: there is none
	busy    bool  // a request of the challenge is under way
	gone    bool
}

// hear notes a sign of life.
func (b *Broker) hear(boot string) *owner {
	p := &b.presence
	o := p.owners[boot]
	if o == nil {
		if o = (&owner{boot: boot}); p.owners == nil {
			p.owners = make(map[string]*owner)
		}
		if b.settings.Linked {
			p.owners[boot] = o
			b.startPresence()
		}
	}
	o.heardAt, o.askedAt, o.gone = b.now.Nanos, 0, false
	return o
}

func (b *Broker) quiet(o *owner) bool { return b.now.Nanos-o.heardAt >= int64(quietTime) }

func (b *Broker) startPresence() {
	if p := &b.presence; b.settings.Linked && (p.tickAt == 0 || p.beatAt == 0 && b.links > 0) {
		p.tickAt = b.now.Nanos
	}
}

// tickPresence sends the heartbeat, and watches the owners of wills.
func (b *Broker) tickPresence() {
	p := &b.presence
	if p.tickAt == 0 || p.tickAt > b.now.Nanos {
		return
	}
	if p.beatAt, p.tickAt, p.tickedAt = 0, 0, 0; !b.streams.ready && (b.links > 0 || len(p.owners) > 0) {
		p.tickAt = b.now.Nanos + int64(refusalDelay)
		return
	}
	if b.links > 0 {
		p.beatAt = b.now.Nanos
		b.tell(new(announcement))
	}
	for _, boot := range slices.Sorted(maps.Keys(p.owners)) {
		switch o := p.owners[boot]; {
		case o.wills > 0 && !b.leaving:
			b.watchOwner(o)
		case b.now.Nanos-o.heardAt > int64(repeatTime):
			delete(p.owners, boot)
		}
	}
	if p.unstored && b.host.StoresWills() {
		p.unstored = false
		b.eachWill(func(w *willState) bool {
			w.dirty = w.dirty || w.owner == nil && !w.recorded
			return w.dirty
		})
	}
	if b.links > 0 || len(p.owners) > 0 {
		p.tickAt, p.tickedAt = b.now.Nanos+int64(beatInterval), b.now.Nanos
	}
}

// eachWill wakes the sessions whose wills due chooses.
func (b *Broker) eachWill(due func(*willState) bool) {
	for _, s := range b.sortedSessions() {
		if s.will != nil && due(s.will) {
			b.wakeAt(s, b.now.Nanos)
		}
	}
}

// watchOwner takes the next step of a challenge.
func (b *Broker) watchOwner(o *owner) {
	began, heardAt, askedAt := b.now.Nanos, o.heardAt, o.askedAt
	switch {
	case o.busy || o.gone || began-heardAt < int64(suspectTime):
	case askedAt == 0:
		o.busy = true
		b.writeChallenge(o.boot, func(err error) {
			if o.busy = false; err == nil && o.heardAt == heardAt {
				o.askedAt = b.now.Nanos
			}
		})
	case began-askedAt >= int64(answerTime):
		o.busy = true
		b.sync(func(err error) {
			// An election may have kept the owner from answering.
			calm := err == nil && b.now.Nanos-began < int64(beatInterval) && b.presence.disturbedAt < askedAt
			if o.busy, o.askedAt, o.gone = false, 0, calm && o.heardAt == heardAt; o.gone {
				b.host.Noticef("MQTT in account %q: another server does not answer; this one takes its %d wills", b.settings.Account, o.wills)
				b.eachWill(func(w *willState) bool { return w.owner == o })
			}
		})
	}
}

func (b *Broker) writeChallenge(boot string, done func(error)) {
	rec := &record{ID: brokerPrefix + boot, Writer: b.boot, Ended: true}
	b.overwriteRecord(keyOf(rec.ID), rec, encoded(rec), func(_ uint64, err error) { done(err) })
}

// challenged answers a challenge for this broker.
func (b *Broker) challenged(boot string) {
	if p := &b.presence; boot == b.boot && !p.answering {
		p.answering = true
		b.writeChallenge(boot, func(error) { p.answering = false })
	}
}

// seize makes the will of another broker this one's, if the time has come. The next write of the record confirms that.
func (b *Broker) seize(s *session, w *willState) bool {
	now, o := b.now.Nanos, w.owner
	switch {
	case s.next == nil && (!o.gone || b.leaving):
		w.askedAt = 0
		return false
	case s.next != nil && b.directory.failure != nil: // clients of QoS 0 are served without JetStream
		w.drop()
	case w.leased > now:
		b.wakeAt(s, w.leased)
		return false
	case w.phase == standing && !b.quiet(o) && (w.askedAt == 0 || now-w.askedAt < int64(yieldTime)):
		if w.retryAt <= now {
			w.askedAt, w.retryAt = earlier(w.askedAt, now), now+int64(beatInterval/4)
			b.tell(&announcement{ID: s.id, Owner: o.boot, Seq: w.seq})
		}
		b.wakeAt(s, w.retryAt)
		return false
	case w.phase == standing && w.will.Quiet && !o.gone:
		w.drop()
	default:
		w.orphan(now)
	}
	w.owner, w.retryAt, o.wills = nil, 0, o.wills-1
	return true
}

// yield ends the connection whose will has a record up to seq, because its client has connected to another server.
func (b *Broker) yield(s *session, seq uint64) {
	if w := s.will; w != nil && w.owner == nil && w.link != nil && w.phase == standing && w.seq <= seq {
		b.displace(w.link)
	}
}

// noticePause reads the directory after the process has stood still. Clients may have moved meanwhile.
func (b *Broker) noticePause() {
	p := &b.presence
	if p.paused || p.tickedAt == 0 || b.now.Nanos-p.tickedAt < int64(readLease) || b.directory.failure != nil || !b.streams.ready {
		return
	}
	p.paused, p.stoppedAt = true, p.tickedAt
	b.sync(func(error) {
		held := p.held
		p.paused, p.held, p.resumedAt = false, nil, b.now.Nanos
		for _, done := range held {
			done()
		}
	})
}

// arrival returns the earliest time at which a CONNECT may have arrived that the broker gets now.
func (b *Broker) arrival() int64 {
	if p := &b.presence; p.paused || p.resumedAt != 0 && b.now.Nanos-p.resumedAt < int64(beatInterval) {
		return p.stoppedAt
	}
	return b.now.Nanos
}

// abandoned reports whether the client of a CONNECT has probably given up, and has connected to another server. The CONNECT
// would take the session from that connection. If the client is still there, it connects again.
func (b *Broker) abandoned(s *session, l *Link) bool {
	return s.claimedAt > l.arrived && b.now.Nanos-l.arrived > int64(abandonTime)
}

// noteClaim notes the record of a connection on another server.
func (b *Broker) noteClaim(s *session) {
	if b.streams.ready {
		s.claimedAt = b.now.Nanos
	}
}

// ReadLease returns the time until which the connections may be read, or 0 if there is no limit. Afterwards each calls
// AwaitLease, so that it publishes nothing for a client that has moved (I11).
func (b *Broker) ReadLease() int64 {
	switch p := &b.presence; {
	case p.paused:
		return 1
	case p.beatAt == 0:
		return 0
	default:
		return p.beatAt + int64(readLease)
	}
}

// AwaitLease calls done when the connections may be read again. Those of clients that have moved are closed by then.
func (b *Broker) AwaitLease(done func()) {
	if p := &b.presence; p.paused {
		p.held = append(p.held, done)
	} else {
		done()
	}
}
