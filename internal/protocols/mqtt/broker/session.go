package broker

import (
	"crypto/sha256"
	"encoding/binary"
	"time"

	"peregrine/account"
	"peregrine/codec/mqtt"
	"peregrine/internal/base/base62"
)

// session is the state of one client id.
//
//	CONNECT ─▶ next ─▶ the old one is gone ─▶ erase, for a clean start ─▶ wills ─▶ lease ─▶ conn ─▶ save ─▶ claim ─▶ load ─▶ Accept ─▶ Ready
type session struct {
	id, key string
	conn    *Conn // nil: no connection on this server
	next    *Conn // waits until conn is gone and all writes have ended

	incarnation uint64 // random, and new for each session of the client id; 0: none yet

	filters map[string]*filter // by their text
	denied  *account.Rules     // of the last user, as far as they concern shared filters; nil: none
	users   []userKeys         // see access.go; nil: unknown
	former  *[]Subscription    // the filters before the end, until the end is stored
	expiry  uint32             // seconds
	left    int64              // Unix milliseconds of the disconnect; 0: connected

	exists  bool // false before the first CONNECT is taken, and after the end
	stored  bool
	clean   bool // the session is stored only because its queue has outgrown the memory; other servers store nothing for it
	shared  bool // it has had a shared subscription, so its queue may have entries for other members
	foreign bool // another server is the owner
	crashed bool // the last owner has not written the disconnect, so the stored window may be incomplete
	erasing bool // the session has ended, but its stored state remains
	busy    bool // erase is running
	touched bool // in scheduler.touched
	starved bool // in sender.starved

	transient bool // it has a connection, and ends with it
	bytes     int  // its memory
	willBytes int  // a part of bytes

	// epoch changes when the session ends or moves to another server. Answers to earlier requests change nothing then.
	epoch     uint32
	saving    saving
	inflight  *inflight      // nil if only the stream knows the progress
	scans     *scans         // nil: the connection waits for no retained message
	live      *sessionTopics // nil: no stored value is due
	leftover  *leftover      // of a session that has ended; nil: no stored entry has to be passed on
	queueSize *queueSize     // nil: no stored entry has had to wait
	writes    int            // of the claim, the received ids, the window and moved entries, without an answer

	will            *willState // nil: none
	owner           *remote    // of a foreign session
	remoteConnectAt int64      // when the client has last connected to another server
	pollAt          int64
	stopPushes      func()

	due   int64 // 0: not in scheduler.timers
	index int
}

// Before implements minheap.Element.
func (s *session) Before(other *session) bool { return s.due < other.due }

// SetIndex implements minheap.Element.
func (s *session) SetIndex(i int) { s.index = i }

// kept reports whether the server of a publisher stores the entries of the session, whichever server owns it.
func (s *session) kept() bool { return s.stored && !s.clean }

// keyOf returns the token that stands for a client id in subjects. It has 131 bits, so ids do not collide.
func keyOf(id string) string {
	sum := sha256.Sum256([]byte(id))
	key := base62.Append(make([]byte, 0, 22), 10, binary.BigEndian.Uint64(sum[:]))
	key = base62.Append(key, 10, binary.BigEndian.Uint64(sum[8:]))
	return string(base62.Append(key, 2, binary.BigEndian.Uint64(sum[16:])))
}

// session finds or makes the session of a client id. advance removes it again if it stays unused.
func (b *Broker) session(id string) *session {
	key := keyOf(id)
	s := b.sessions[key]
	if s == nil {
		s = &session{id: id, key: key}
		b.sessions[key] = s
		b.countSession(s, sessionBytes(id))
	}
	return s
}

func (b *Broker) remove(s *session) {
	if b.sessions[s.key] == s {
		b.setForeign(s, false)
		b.setDenied(s, nil)
		b.limits.forget(s)
		delete(b.sessions, s.key)
		b.countWill(s)
		b.countSession(s, -sessionBytes(s.id))
	}
	b.scheduler.cancel(s)
}

// advance takes the next step of a will, and that of a session without a connection if nothing is under way.
func (b *Broker) advance(s *session) {
	defer b.countWill(s)
	if s.next != nil && !b.access.allows(s, s.next) { // the session has changed since admit
		b.refuseNext(s, mqtt.NotAuthorized, foreignSession)
	}
	if s.next != nil && b.liveness.abandoned(s, s.next) {
		b.refuseNext(s, mqtt.ServerUnavailable, "the client id may have been used on another server while this CONNECT waited")
	}
	if s.next != nil && b.liveness.awaitsSocketCheck(s, s.next) {
		return
	}
	b.wills.advance(s)
	if s.conn != nil || s.busy || s.saving.writing || s.writes > 0 || (!b.streams.ready && s.exists && !b.settings.Streamless) {
		return
	}
	c := s.next
	if c != nil && s.exists && (c.CleanStart || s.expiry == 0 || b.expired(s, 0)) {
		b.end(s)
	}
	switch {
	case s.erasing && s.leftover != nil && b.requests.fetches >= fetchesMax:
		b.scheduler.wakeIn(s, backlogDelay)
	case s.erasing:
		b.erase(s)
	case c != nil:
		if b.wills.exchange(s, c) && b.leases.acquireFor(s, c) {
			b.attach(s, c)
		}
	case !s.exists && s.will == nil:
		b.remove(s)
	}
}

// attach gives a session its connection.
func (b *Broker) attach(s *session, c *Conn) {
	present := s.exists
	s.conn = c
	s.next = nil
	s.exists = true
	s.expiry = b.expiryOf(c, c.Expiry)
	s.left = 0
	b.setTransient(s, s.expiry == 0)
	b.setForeign(s, false)
	if !present {
		s.inflight = new(inflight)
		s.crashed = false
		s.clean = false
		s.shared = false
		s.users = nil
		b.setDenied(s, nil)
	}
	s.addUser(c)
	if !present || s.incarnation == 0 {
		s.incarnation = b.host.Random()>>11 | 1 // exact in any JSON reader
	}
	if s.stored = s.stored || s.expiry > 0; !s.stored {
		b.directory.announce(s)
		b.accept(s, c, present)
		return
	}
	epoch := s.epoch
	// step continues the CONNECT after a request, unless the connection has lost the session meanwhile.
	step := func(next func()) func(error) {
		return func(err error) {
			switch {
			case s.conn != c || s.epoch != epoch:
			case err != nil:
				if !present {
					s.expiry = 0
				}
				c.close(mqtt.ServerUnavailable, "the session cannot be stored")
			default:
				next()
			}
		}
	}
	loaded := step(func() {
		c.recorded = true
		b.load(s, step(func() { b.accept(s, c, present) }))
	})
	b.save(s, func(err error) {
		if refused(err) && present && !b.settings.Linked { // the disk is full, and the client's acknowledgements make room
			err = nil
		}
		loaded(err)
	})
}

func (b *Broker) accept(s *session, c *Conn, present bool) {
	r := Resumed{Present: present, Received: s.inflight.received.clone(), FencingToken: b.leases.tokenOf(c.lease)}
	r.Unpublished = s.inflight.unpublished
	r.Keys = Keys{session: s.incarnation, epoch: s.inflight.keys.epoch, released: s.inflight.keys.released.clone()}
	if w := s.will; c.Will != nil && w != nil {
		r.Unrecorded = !w.recorded
	}
	if len(s.filters) > 0 {
		r.Subscriptions = s.subscriptions()
		for i := range r.Subscriptions {
			if b.scanner.stillDue(s, &r.Subscriptions[i]) {
				r.Scanning = append(r.Scanning, r.Subscriptions[i].Filter)
			}
			r.Subscriptions[i].State = active
			r.Subscriptions[i].Scan = 0
		}
	}
	if s.live != nil { // the connection notes its messages from the start
		c.Peer.WatchRetained()
		c.watching = true
	}
	c.accepted, c.resumes = true, present
	c.formerWill = nil
	c.Peer.Accept(r)
}

// end ends a session without a connection. advance erases what is stored of it.
func (b *Broker) end(s *session) {
	if s.stored && b.settings.Linked {
		s.former = new(s.subscriptions())
	}
	b.filters.dropAll(s)
	b.transfers.passMemory(s)
	if s.stored && s.shared {
		s.leftover = &leftover{progress: s.inflight}
	}
	b.forgetProgress(s)
	s.erasing = s.erasing || s.stored
	s.exists, s.stored = false, false
	b.wills.release(s)
}

// forgetProgress drops the window and all writes that have not begun.
func (b *Broker) forgetProgress(s *session) {
	s.epoch++
	s.live = nil
	b.limits.forget(s)
	if f := s.inflight; f != nil {
		b.memory.dropInflight(f)
		s.inflight = nil
	}
	r := &s.saving
	waiting := r.waiting
	r.dirty = false
	r.credit = 0
	r.changed = nil
	r.waiting = nil
	for _, done := range waiting {
		done(errGone)
	}
}

// foreignGrace is how much later a session expires on a server that is not its owner. The owner usually comes first.
const foreignGrace = 5 * time.Second

// untilExpiry returns the time that a session has left. ok is false if it does not expire.
func (b *Broker) untilExpiry(s *session) (left time.Duration, ok bool) {
	if !s.exists || s.left == 0 || s.expiry == Forever {
		return 0, false
	}
	gone := min(max(b.now.UnixMillis-s.left, 0), Forever*1000)
	return time.Duration(int64(s.expiry)*1000-gone) * time.Millisecond, true
}

func (b *Broker) expired(s *session, grace time.Duration) bool {
	left, ok := b.untilExpiry(s)
	return ok && left+grace <= 0
}

func (s *session) grace() time.Duration {
	if s.foreign {
		return foreignGrace
	}
	return 0
}

func (b *Broker) scheduleExpiry(s *session) {
	if left, ok := b.untilExpiry(s); ok {
		b.scheduler.wakeIn(s, max(left+s.grace(), time.Millisecond))
	}
}

// wake does the timed work of a session.
func (b *Broker) wake(s *session) {
	if !b.streams.ready && !b.settings.Streamless { // a later record may renew the session
		b.scheduler.wakeIn(s, retryDelay)
		return
	}
	if b.expired(s, s.grace()) {
		b.end(s)
	}
	b.scheduleExpiry(s)
	b.writeRecord(s)
	if s.inflight != nil {
		b.tickWindow(s)
	}
	b.limits.measure(s)
	b.advance(s)
}

func (b *Broker) setForeign(s *session, foreign bool) {
	if s.foreign == foreign {
		return
	}
	for _, sub := range s.subscriptions() {
		for _, p := range s.filters[sub.Filter].memberships {
			if p.target != nil {
				b.filters.count(p.target, foreign, 1)
				b.filters.count(p.target, !foreign, -1)
			}
		}
	}
	s.foreign = foreign
	if foreign {
		b.directory.foreign++
	} else {
		s.owner = nil
		b.directory.foreign--
	}
}
