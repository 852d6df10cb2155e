package broker

import (
	"math"
	"time"

	"peregrine/account"
	"peregrine/codec/mqtt"
)

// Peer is the network side of a Conn. No method may call the Broker.
type Peer interface {
	// Send queues a packet, which is borrowed.
	Send(packet []byte)
	// SendMessage queues a PUBLISH. Both parts are borrowed.
	SendMessage(head, payload []byte)
	// Backlog returns the bytes that wait for the socket.
	Backlog() int
	// Accept lets the connection send its CONNACK. The connection calls Broker.Ready next.
	Accept(r Resumed)
	// Close closes the connection, which calls Broker.Gone later.
	Close(code mqtt.Code, reason string)
	// PublishWill publishes the will of the closed connection. The connection then calls Broker.WillPublished.
	PublishWill()
	// WatchRetained makes the connection note the messages with RETAIN that its filters get, until EndWatch. It returns a
	// mark that is lower than those of all later notes.
	WatchRetained() (mark uint64)
	// Superseded reports whether a filter has got such a message on subject after the mark, or one of QoS 0 without RETAIN
	// after its SUBSCRIBE. If it has not, the stored value that the broker sends in this step precedes the next message.
	Superseded(filter string, subject []byte, mark uint64) bool
	EndWatch()
}

// SocketPeer is a Peer with a socket.
type SocketPeer interface {
	// CheckSocket finds out whether the client has closed the connection. The connection then calls Broker.SocketChecked.
	CheckSocket()
}

// Resumed is the state with which a connection begins. The connection owns it.
type Resumed struct {
	Present       bool
	Subscriptions []Subscription
	Scanning      []string // the filters that still wait for retained messages
	Received      IDSet    // QoS 2 messages without a PUBREL
	Keys          Keys
	Unpublished   bool   // the connection calls Broker.ReadUnpublished before it reads a packet
	Unrecorded    bool   // the will has no record yet, so a crash would lose it
	FencingToken  string // see Conn.NeedsFencing and message.WithFencingToken; "": former connections may not be fenced
}

// Forever is the expiry interval of a session that does not expire.
const Forever = math.MaxUint32

// Conn is a connection that has sent CONNECT. The caller sets the exported fields before Connect; the broker owns the connection then.
type Conn struct {
	Peer       Peer
	ClientID   string
	User       string         // for retained messages
	Identity   string         // the same for all logins of one user
	Rules      *account.Rules // nil: no restrictions
	Version    mqtt.Version
	CleanStart bool
	ReceiveMax uint16 // 0: no limit
	PacketMax  uint32 // 0: no limit
	Expiry     uint32 // of the session, in seconds
	Will       *Will  // nil: none
	WillDenied bool   // the user may not publish the will, so it gets no record
	AssignedID bool   // the server has chosen ClientID
	ReceivedAt int64  // Time.Nanos at which the CONNECT was queued for the broker; 0: now

	RejectQoS2    bool // the client gets no retained message that would have QoS 2
	DowngradeQoS2 bool // new deliveries have at most QoS 1, also for the older subscriptions of its session

	// The broker sets the next two before Peer.Close, and never afterwards.
	Discarded bool // a takeover ends the session
	Overtaken bool // the next connection is on another server, and does not wait for this one

	socket socketCheck
	user   userKeys // cached until the next Review

	session       *session     // nil before admit, and after the connection has lost its session
	willSession   *session     // has the state of its will; nil: none
	formerWill    *delayedWill // until the connection is accepted; nil: none
	lease         *lease       // nil: none
	cleared       []string     // the brokers that have agreed to this CONNECT, see access.go
	jobs          []*Job       // in the order of their answers (I2)
	onPubRec      func()       // replaces the next PUBREC, see ReadUnpublished; may be nil
	since         int64        // Unix milliseconds of the CONNECT
	offlineSince  int64        // Unix milliseconds, see Broker.Offline; 0: the client can get packets
	arrived       int64        // the earliest time at which its CONNECT may have arrived
	overtakenUpTo uint64       // stored values up to this sequence of the queue may follow newer ones; 0: none
	tookOver      int64        // when it has displaced another connection; 0: it has not
	unanswered    int          // jobs without an answer that have not finished
	recorded      bool         // the stream has a record for this CONNECT, so the record of another server is a takeover
	accepted      bool
	resumes       bool // the session has existed before
	ready         bool
	closed        bool // nothing is sent any more
	gone          bool // no packet follows
	takenOver     bool
	ended         bool // the takeover has ended the session
	failed        bool // a message of the client was not stored, so its later ones must not be stored either
	watching      bool // between Peer.WatchRetained and EndWatch
	fenced        bool // another server has taken its will or its session, so its writes are not repeated
}

// Disconnect describes the end of a connection.
type Disconnect struct {
	Will   bool   // the will is due
	Expiry uint32 // of the session; a DISCONNECT may change it
}

// flapTime is the time after a takeover in which another one is refused. Two clients with one id would otherwise displace each
// other as fast as they can connect. The refused connection is held for the same time.
const flapTime = time.Second

// Connect starts a connection. The broker answers with Peer.Accept or Peer.Close. The caller continues as after Publish.
func (b *Broker) Connect(c *Conn) {
	b.conns++
	b.liveness.start()
	c.since, c.arrived = b.now.UnixMillis, b.liveness.arrival()
	if c.ReceivedAt != 0 {
		c.arrived = min(c.arrived, c.ReceivedAt)
	}
	if b.leases.needed(c) && b.leases.stored() { // the write runs beside the other requests of the CONNECT
		c.lease = b.leases.begin(keyOf(c.ClientID), c)
	}
	if b.directory.outdated() { // a clean start has to find the session that it ends
		b.directory.whenCurrent(func(error) { b.enter(c) })
		return
	}
	b.enter(c)
}

func (b *Broker) enter(c *Conn) {
	if b.streams.ready || b.settings.Streamless {
		b.admit(c)
		return
	}
	if len(b.streams.early) == 0 {
		b.streams.earlyAt = b.now.Nanos
	}
	b.streams.early = append(b.streams.early, c)
	b.streams.open()
}

// admit makes c the next connection of its session.
func (b *Broker) admit(c *Conn) {
	if c.closed || b.access.asks(c) {
		return
	}
	s := b.session(c.ClientID)
	if !b.access.allows(s, c) {
		c.close(mqtt.NotAuthorized, foreignSession)
		return
	}
	if full := b.settings.Full; c.leavesState(s) && full != nil && full() {
		c.close(mqtt.QuotaExceeded, NoMemory)
		b.advance(s)
		return
	}
	if old := s.conn; old != nil && !old.closed {
		if old.tookOver != 0 && b.now.Nanos-old.tookOver < int64(flapTime) {
			c.close(mqtt.ConnectionRateExceeded, "the client id was taken over less than a second ago")
			return
		}
		c.tookOver = b.now.Nanos
		old.handOver(c.CleanStart)
	}
	b.refuseNext(s, mqtt.SessionTakenOver, takenOver)
	s.next = c
	c.session = s
	b.advance(s)
}

const takenOver = "another connection has the same client id"

// displace is handOver for a next connection that does not wait.
func (c *Conn) displace(discarded bool) {
	if !c.closed {
		c.Overtaken = true
	}
	c.handOver(discarded)
}

// handOver closes c for a takeover. discarded is true if the session is known to end with it.
func (c *Conn) handOver(discarded bool) {
	if !c.closed {
		c.Discarded = discarded
	}
	c.takenOver = true
	c.close(mqtt.SessionTakenOver, takenOver)
}

func (c *Conn) close(code mqtt.Code, reason string) {
	if !c.closed {
		c.closed = true
		c.Peer.Close(code, reason)
	}
}

// refuseNext closes the connection that waits for the session.
func (b *Broker) refuseNext(s *session, code mqtt.Code, reason string) {
	if c := s.next; c != nil {
		s.next = nil
		c.session = nil
		c.close(code, reason)
	}
}

// Ready reports that the connection has sent its CONNACK. denied names the filters of the session that it may not have.
func (b *Broker) Ready(c *Conn, denied []string) {
	s := c.session
	if s == nil || s.conn != c {
		return
	}
	c.ready = true
	b.Review(c, c.Rules, denied)
	b.filters.markAll(s)
	b.listen(s)
	b.sender.resume(s)
	b.scanner.resume(s)
}

// Leaving reports that a connection has ended. Its session counts as offline, and a further connection is no takeover.
// The connection calls Gone when its messages are flushed.
func (b *Broker) Leaving(c *Conn) {
	c.closed = true
	if s := c.session; s != nil {
		b.filters.markAll(s)
	}
}

// Offline reports that a connection gets no more packets, although it may publish for a long time. Its session counts as absent in
// its shared subscriptions.
func (b *Broker) Offline(c *Conn) {
	s := c.session
	if s == nil || s.conn != c || c.offlineSince != 0 {
		return
	}
	c.offlineSince = b.now.UnixMillis
	b.filters.markAll(s)
	if b.settings.Linked && s.kept() && s.shared && !c.takenOver { // other servers choose members, too
		b.save(s, nil)
	}
}

// GoneLater reports that Gone has to wait for the connection's last messages. Meanwhile, no other server may give turns to
// the session, or publish a will that the client has cancelled.
func (b *Broker) GoneLater(c *Conn, d Disconnect) {
	b.Offline(c)
	if s := c.willSession; s != nil && !d.Will {
		b.wills.end(c, d)
		b.advance(s)
	}
}

// Gone reports that a connection parses no more packets. It is the last call for the connection, except for its will.
func (b *Broker) Gone(c *Conn, d Disconnect) {
	b.conns--
	c.closed, c.gone = true, true
	s := c.session
	b.wills.end(c, d)
	b.leases.release(c.lease)
	if s == nil || s.conn != c {
		if s != nil {
			s.next = nil
			c.session = nil
			b.advance(s)
		}
		if c.willSession != nil {
			b.advance(c.willSession)
		}
		return
	}
	if s.next != nil && c.accepted && !d.Will { // the client has said DISCONNECT, so it is no rival
		s.next.tookOver = 0
	}
	b.detach(s)
	s.left = b.now.UnixMillis
	if c.ready {
		s.expiry = b.expiryOf(c, d.Expiry)
	}
	if s.expiry == 0 {
		b.end(s)
	} else {
		b.save(s, nil)
		b.settle(s)
		b.scheduleExpiry(s)
	}
	b.advance(s)
}

// expiryOf returns the expiry interval of a session whose client has asked for seconds.
func (b *Broker) expiryOf(c *Conn, seconds uint32) uint32 {
	if d := b.settings.Inactive; c.Version == mqtt.V311 && seconds != 0 && d > 0 {
		return uint32(min((d+time.Second-1)/time.Second, Forever))
	}
	return seconds
}

// detach separates a session from its connection.
func (b *Broker) detach(s *session) {
	s.conn.session = nil
	s.conn = nil
	b.setTransient(s, false)
	s.scans = nil
	b.filters.markAll(s)
	if s.stopPushes != nil {
		s.stopPushes()
		s.stopPushes = nil
	}
}

// listen subscribes to the pushes of a stored session, if other servers may write to its queue.
func (b *Broker) listen(s *session) {
	if b.streams.messages.pushes && b.settings.Linked && s.stored && s.stopPushes == nil && s.conn != nil && s.conn.ready {
		s.stopPushes = b.host.Listen(b.streams.messages.republished + s.key)
		s.pollAt = b.now.Nanos + int64(firstPoll)
		b.scheduler.wakeAt(s, s.pollAt)
	}
}
