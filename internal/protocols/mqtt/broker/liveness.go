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
	// readTime is the time after a heartbeat for which the connections are read. It is shorter than quietTime.
	readTime = 1500 * time.Millisecond
	// quietTime is the silence after which a CONNECT waits no longer for the owner of its will.
	quietTime = 2 * time.Second
	// yieldTime bounds that wait for an owner that sends heartbeats.
	yieldTime = 3 * time.Second
	// abandonTime is the age from which the client of a CONNECT may have given up. It is longer than yieldTime.
	abandonTime = 4 * time.Second
	// promptTime is the age up to which a CONNECT is served even from a closed socket. A client need not wait for its CONNACK.
	promptTime = 100 * time.Millisecond
	// suspectTime is the silence before a challenge, and answerTime the time for the answer.
	suspectTime = 3 * time.Second
	answerTime  = 2 * time.Second
)

// liveness is what a broker knows about the others, and about its own pauses.
type liveness struct {
	*env
	broker    *Broker
	directory *directory
	streams   *streams
	wills     *wills

	remotes              map[string]*remote // by their boot
	tickAt               int64              // 0: the broker has no reason to tick
	beatAt               int64              // when the last heartbeat has left; 0: none is needed
	tickedAt             int64              // of the last tick, if another one follows
	stoppedAt, resumedAt int64              // the begin and the end of the last pause
	disturbedAt          int64              // of the last election
	paused               bool               // the process has stood still, and the directory has not been read since
	waiting              []func()           // wait for the end of paused
	answering            bool
}

// remote is another broker.
type remote struct {
	boot    string
	heardAt int64
	wills   int
	askedAt int64 // when the stream has confirmed the challenge; 0: there is none
	busy    bool  // a request of the challenge is under way
	gone    bool
}

// hear notes a sign of life.
func (lv *liveness) hear(boot string) *remote {
	r := lv.remotes[boot]
	if r == nil {
		r = (&remote{boot: boot})
		if lv.remotes == nil {
			lv.remotes = make(map[string]*remote)
		}
		if lv.settings.Linked {
			lv.remotes[boot] = r
			lv.start()
		}
	}
	r.heardAt = lv.now.Nanos
	r.askedAt = 0
	r.gone = false
	return r
}

func (lv *liveness) quiet(r *remote) bool { return lv.now.Nanos-r.heardAt >= int64(quietTime) }

func (lv *liveness) start() {
	if lv.settings.Linked && (lv.tickAt == 0 || (lv.beatAt == 0 && lv.broker.conns > 0)) {
		lv.tickAt = lv.now.Nanos
	}
}

// tick sends the heartbeat, and watches the owners of wills.
func (lv *liveness) tick() {
	if lv.tickAt == 0 || lv.tickAt > lv.now.Nanos {
		return
	}
	lv.beatAt = 0
	lv.tickAt = 0
	lv.tickedAt = 0
	if !lv.streams.ready && (lv.broker.conns > 0 || len(lv.remotes) > 0) {
		lv.tickAt = lv.now.Nanos + int64(refusalDelay)
		return
	}
	if lv.broker.conns > 0 {
		lv.beatAt = lv.now.Nanos
		lv.directory.tell(new(announcement))
	}
	for _, boot := range slices.Sorted(maps.Keys(lv.remotes)) {
		switch r := lv.remotes[boot]; {
		case r.wills > 0 && !lv.broker.leaving:
			lv.watch(r)
		case lv.now.Nanos-r.heardAt > int64(repeatTime):
			delete(lv.remotes, boot)
		}
	}
	if lv.broker.conns > 0 || len(lv.remotes) > 0 {
		lv.tickAt = lv.now.Nanos + int64(beatInterval)
		lv.tickedAt = lv.now.Nanos
	}
}

// watch takes the next step of a challenge.
func (lv *liveness) watch(r *remote) {
	began := lv.now.Nanos
	heardAt := r.heardAt
	askedAt := r.askedAt
	switch {
	case r.busy || r.gone || began-heardAt < int64(suspectTime):
	case askedAt == 0:
		r.busy = true
		lv.writeChallenge(r.boot, func(err error) {
			r.busy = false
			if err == nil && r.heardAt == heardAt {
				r.askedAt = lv.now.Nanos
			}
		})
	case began-askedAt >= int64(answerTime):
		r.busy = true
		lv.directory.sync(func(err error) {
			// An election may have kept the owner from answering.
			calm := err == nil && lv.now.Nanos-began < int64(beatInterval) && lv.disturbedAt < askedAt
			r.busy = false
			r.askedAt = 0
			r.gone = calm && r.heardAt == heardAt
			if r.gone {
				lv.host.Noticef("MQTT in account %q: another server does not answer; this one takes its %d wills", lv.settings.Account, r.wills)
				lv.wills.wakeEach(func(w *willState) bool { return w.owner == r })
			}
		})
	}
}

func (lv *liveness) writeChallenge(boot string, done func(error)) {
	rec := &record{ID: brokerPrefix + boot, Writer: lv.boot, Ended: true}
	lv.directory.overwriteRecord(keyOf(rec.ID), rec, encoded(rec), func(_ uint64, err error) { done(err) })
}

// challenged answers a challenge for this broker.
func (lv *liveness) challenged(boot string) {
	if boot == lv.boot && !lv.answering {
		lv.answering = true
		lv.writeChallenge(boot, func(error) { lv.answering = false })
	}
}

// noticePause reads the directory after the process has stood still. Clients may have moved meanwhile.
func (lv *liveness) noticePause() {
	if lv.paused || lv.tickedAt == 0 || lv.now.Nanos-lv.tickedAt < int64(readTime) || lv.directory.failure != nil || !lv.streams.ready {
		return
	}
	lv.paused = true
	lv.stoppedAt = lv.tickedAt
	lv.directory.sync(func(error) {
		waiting := lv.waiting
		lv.paused = false
		lv.waiting = nil
		lv.resumedAt = lv.now.Nanos
		for _, done := range waiting {
			done()
		}
	})
}

// arrival returns the earliest time at which a CONNECT may have arrived that the broker gets now.
func (lv *liveness) arrival() int64 {
	if lv.paused || (lv.resumedAt != 0 && lv.now.Nanos-lv.resumedAt < int64(beatInterval)) {
		return lv.stoppedAt
	}
	return lv.now.Nanos
}

// abandoned reports whether the client of a CONNECT has probably given up, and has connected to another server. The CONNECT
// would take the session from that connection. If the client is still there, it connects again.
func (lv *liveness) abandoned(s *session, c *Conn) bool {
	return lv.mayHaveMoved(s, c) && (c.socket.closed || lv.now.Nanos-c.arrived > int64(abandonTime))
}

// mayHaveMoved reports whether the client id may have been used on another server while the CONNECT of c waited.
//
// Without JetStream, the broker cannot see other connections. It assumes one if the CONNECT could cause a will, which would
// replace the values of that connection.
func (lv *liveness) mayHaveMoved(s *session, c *Conn) bool {
	cutOff := lv.settings.Linked && lv.directory.failure != nil
	hasWill := c.Will != nil || (s.will != nil && s.will.phase != noWill)
	moved := s.remoteConnectAt > c.arrived || (cutOff && hasWill)
	return moved && lv.now.Nanos-c.arrived > int64(promptTime)
}

// socketCheck is the last check of a socket whose CONNECT waits. The server does not read such a socket, so it sees no EOF.
type socketCheck struct {
	remoteConnectAt int64 // of the session, when the check began
	begun           bool
	pending         bool
	closed          bool
}

// awaitsSocketCheck checks the socket of c after each sign that its client has moved. It reports whether the result is pending.
func (lv *liveness) awaitsSocketCheck(s *session, c *Conn) bool {
	current := c.socket.pending || (c.socket.begun && c.socket.remoteConnectAt == s.remoteConnectAt)
	if peer, ok := c.Peer.(SocketPeer); ok && !current && lv.mayHaveMoved(s, c) {
		c.socket = socketCheck{remoteConnectAt: s.remoteConnectAt, begun: true, pending: true}
		peer.CheckSocket()
	}
	return c.socket.pending
}

// SocketChecked takes the result of SocketPeer.CheckSocket. It may follow Gone.
func (b *Broker) SocketChecked(c *Conn, closed bool) {
	c.socket.pending = false
	c.socket.closed = closed
	if s := c.session; s != nil {
		b.advance(s)
	}
}

// noteRemoteConnect notes the record of a connection on another server.
func (b *Broker) noteRemoteConnect(s *session) {
	if b.streams.ready {
		s.remoteConnectAt = b.now.Nanos
	}
}

// ReadDeadline returns the time until which the connections may be read, or 0 if there is no limit. Afterwards each calls
// AwaitReading, so that it publishes nothing for a client that has moved (I11).
func (b *Broker) ReadDeadline() int64 {
	switch p := &b.liveness; {
	case p.paused:
		return 1
	case p.beatAt == 0:
		return 0
	default:
		return p.beatAt + int64(readTime)
	}
}

// AwaitReading calls done when the connections may be read again. Those of clients that have moved are closed by then.
func (b *Broker) AwaitReading(done func()) {
	if p := &b.liveness; p.paused {
		p.waiting = append(p.waiting, done)
	} else {
		done()
	}
}
