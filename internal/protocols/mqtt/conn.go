package mqtt

import (
	"bytes"
	"errors"
	"sync/atomic"
	"time"

	"peregrine/codec/mqtt"
	"peregrine/internal/delivery"
	"peregrine/internal/protocols/mqtt/broker"
	"peregrine/loop"
)

// Session is the server's side of a connection. A Conn calls it on its loop.
type Session interface {
	// Login logs the client in. It calls Conn.LoggedIn, now or later, or closes the connection. The client is held meanwhile.
	Login(user, password string)
	Limits() Limits
	// Spend counts a published message against the rate limits. It may hold the client.
	Spend(size int)
	// Close closes the connection. code is Success after a DISCONNECT.
	Close(code mqtt.Code)
	// EndInput closes a connection that was taken over. Conn.Data still gets the input that has arrived.
	EndInput()
	// Lose reports input that is dropped, in bytes.
	Lose(size int)
	// Pause returns how long the client has to wait before its next message.
	Pause() time.Duration
}

// Limits are the present limits of a connection.
type Limits struct {
	Payload       int   // bytes of header and payload; negative: no limit
	ServerPayload int   // the same for a message with the headers that the server adds
	Subscriptions int64 // negative: no limit
	Tokens        int   // of a subscription's subject; 0: no limit
	RejectQoS2    bool
	DowngradeQoS2 bool
	Streamless    bool // nothing can be stored: subscriptions have QoS 0, sessions are clean, and no message is retained
}

// stage is the progress of a connection.
type stage uint8

const (
	awaitingConnect stage = iota
	loggingIn
	awaitingSession // the broker has the connection
	connected       // the CONNACK is sent
)

// Conn is the protocol of one connection.
type Conn struct {
	service *Service
	client  *delivery.Client
	session Session

	// Fixed before the broker gets the connection, readable anywhere. The broker owns the rest of brokerConn.
	brokerConn broker.Conn
	runner     *runner
	version    mqtt.Version
	packetMax  uint32 // of the client
	clientID   string

	// Shared with the runner's loop.
	cost     atomic.Int64 // of the unfinished events
	recent   recent
	rejected atomic.Pointer[rejectedID]

	// Owned by the runner's loop.
	staged     int // bytes that the broker has sent in the step stagedStep
	stagedStep uint64
	parked     []event // events that the broker must not get yet

	// Owned by the connection's loop.
	parser       mqtt.Parser
	limits       Limits
	stage        stage
	closing      bool
	parsing      bool // Data is running
	assignedID   bool
	v31          bool // the client speaks MQTT 3.1
	bridge       bool
	deaf         bool // the client gets no more messages, see StopReceiving
	revoked      bool // a DISCONNECT has dropped the will
	wantsInbox   bool
	resuming     bool   // held until the messages that it has left with nats-server are published
	complained   bool   // the log has a line about a refused filter of the last packet
	expiry       uint32 // of the session, in seconds
	keepAlive    time.Duration
	lastPacket   int64 // loop time
	paidAt       int64 // loop time at which the rate limit has paid the debt that it had at the CONNACK
	timer        loop.Timer
	aliases      [][]byte // the subject of each topic alias
	state        int      // bytes that the budget counts until the connection ends
	fencingToken string   // added to its messages, so that late ones can be dropped
	received     broker.IDSet
	keys         broker.Keys
	suspended    map[string]broker.Subscription // filters of the session that the connection may not have
	filters      int                            // includes the suspended ones, and so does filterBytes
	filterBytes  int
	status       *statusFeed // nil: no filter has matched a topic of the status
	takeover     *takeover   // nil: the connection still has its client id
}

// NewConn starts the protocol for a client, on its loop.
func (s *Service) NewConn(client *delivery.Client, session Session) *Conn {
	return &Conn{service: s, client: client, session: session}
}

// ClientID returns the client id, or "" before the CONNECT.
func (c *Conn) ClientID() string { return c.clientID }

func (c *Conn) loop() *loop.Loop { return c.client.Dispatcher.Loop }

func (c *Conn) scratch() *scratch { return c.service.scratch[c.client.Dispatcher.Index] }

// Data handles the packets in b, which is borrowed. The results are those of loop.Handler.
func (c *Conn) Data(b []byte) (consumed, need int) {
	if c.closing {
		return len(b), 0
	}
	d := c.client.Dispatcher
	p := &c.scratch().packet
	d.Sender = &c.client.Origin
	c.limits = c.session.Limits()
	c.parsing = true
	c.parser.MaxSize = c.sizeMax()
	if c.stage == connected {
		c.checkReadDeadline()
	}
	for consumed < len(b) && !c.closing && c.reads(b[consumed]) {
		size, err := c.parser.Next(b[consumed:], p)
		if err != nil {
			c.refuse(err, b[consumed:])
			break
		}
		if size == 0 || size > len(b)-consumed {
			need = size
			break
		}
		consumed += size
		c.lastPacket = d.Loop.Now()
		c.handle(p)
		if d.Loop.Spent() {
			break
		}
	}
	d.PublishTally(&c.client.Origin)
	c.parsing = false
	if c.closing {
		c.leave()
		return len(b), 0
	}
	return consumed, need
}

// reads reports whether the packet with that first byte may be handled now.
func (c *Conn) reads(first byte) bool {
	if c.takeover != nil {
		return c.takeover.admits(mqtt.Type(first >> 4))
	}
	return !c.client.Held()
}

// checkReadDeadline holds the connection after a pause of the process, until the broker knows whether the client has moved.
func (c *Conn) checkReadDeadline() {
	if deadline := c.runner.readDeadline.Load(); deadline != 0 && c.loop().Now() > deadline && !c.client.Held() {
		c.client.Hold()
		c.runner.run(func(b *broker.Broker) { b.AwaitReading(func() { (*peer)(c).onLoop(c.client.Release) }) })
	}
}

func (c *Conn) handle(p *mqtt.Packet) {
	if c.client.Dispatcher.Trace {
		c.trace(p)
	}
	if c.takeover != nil {
		c.takeover.handle(p)
		return
	}
	switch p.Type {
	case mqtt.Publish:
		c.onPublish(p)
	case mqtt.PubAck, mqtt.PubRec, mqtt.PubComp:
		c.post(event{kind: ackEvent, conn: c, packet: p.Type, id: p.ID, code: p.Code}, ackCost)
	case mqtt.PubRel:
		c.onRelease(p)
	case mqtt.Subscribe:
		c.onSubscribe(p)
	case mqtt.Unsubscribe:
		c.onUnsubscribe(p)
	case mqtt.PingReq:
		c.onPing()
	case mqtt.Connect:
		c.onConnect(p)
	case mqtt.Disconnect:
		c.onDisconnect(p)
	case mqtt.Auth:
		c.violation(mqtt.ProtocolError, "AUTH without an authentication method")
	}
}

func (c *Conn) trace(p *mqtt.Packet) {
	switch p.Type {
	case mqtt.Publish:
		c.client.Tracef("<<- [PUBLISH %q QoS=%d dup=%t retain=%t pi=%d size=%d]", p.Topic, p.QoS, p.Dup, p.Retain, p.ID, len(p.Payload))
	case mqtt.Connect:
		c.client.Tracef("<<- [CONNECT level=%d clientID=%q clean=%t keepAlive=%d]", c.parser.Version, p.Login.ClientID, p.Login.CleanStart,
			p.Login.KeepAlive)
	default:
		c.client.Tracef("<<- [%s pi=%d]", p.Type, p.ID)
	}
}

// post passes an event to the broker. The connection is not read while its events, or those of its account, cost too much.
func (c *Conn) post(e event, cost int) {
	c.runner.cost.Add(int64(cost))
	c.cost.Add(int64(cost))
	c.runner.post(e)
	if c.runner.reaches(c.cost.Load(), connShares) || (cost > jobCost && c.runner.full()) {
		c.runner.pause(pausedSender{&c.client.Origin, c})
	}
}

// answer sends a packet after the answers to all earlier ones.
func (c *Conn) answer(kind eventKind, t mqtt.Type, id uint16, code mqtt.Code) {
	j := &broker.Job{Conn: &c.brokerConn, Answer: t, ID: id, Code: code, Cost: jobCost}
	c.post(event{kind: kind, conn: c, ordered: kind == releaseEvent, job: j}, jobCost)
}

func (c *Conn) onPing() {
	if c.cost.Load() > 0 {
		c.answer(answerEvent, mqtt.PingResp, 0, 0)
		return
	}
	c.send(mqtt.AppendPingResp(c.scratch().out))
}

// send queues a packet that was appended to scratch.out.
func (c *Conn) send(packet []byte) {
	c.scratch().out = packet[:0]
	if len(packet) > 0 {
		c.client.Send(packet)
	}
}

// watchKeepAlive closes the connection if no packet has come for one and a half times the keep alive interval.
func (c *Conn) watchKeepAlive() {
	l := c.loop()
	if c.client.Held() { // the packets wait in the socket
		c.lastPacket = l.Now()
	}
	if left := time.Duration(c.lastPacket-l.Clock()) + c.keepAlive*3/2; left > 0 {
		l.AfterFunc(&c.timer, precisely(left), c.watchKeepAlive)
		return
	}
	c.client.Debugf("No packet within one and a half times the keep alive of %v", c.keepAlive)
	c.close(mqtt.KeepAliveTimeout, "keep alive timeout")
}

// refuse closes the connection because of the packet at the start of b.
func (c *Conn) refuse(err error, b []byte) {
	e, _ := errors.AsType[*mqtt.Error](err)
	switch {
	case c.stage == awaitingConnect && bytes.HasPrefix(b, []byte("GET ")):
		c.violation(e.Code, "MQTT clients over websocket must connect to the Websocket port, not the MQTT port")
	case c.stage == awaitingConnect:
		c.version = c.parser.Version
		fallthrough
	default:
		c.violation(e.Code, e.Reason)
	}
}

// violation logs an error of the client and closes the connection.
func (c *Conn) violation(code mqtt.Code, reason string) {
	c.client.Errorf("%s", reason)
	c.close(code, reason)
}

func (c *Conn) close(code mqtt.Code, reason string) {
	if !c.closing {
		c.Closing(code, reason)
		c.session.Close(code)
	}
}

// Closing tells the client why the server closes the connection, if its version has a way.
func (c *Conn) Closing(code mqtt.Code, reason string) {
	if !c.closing {
		c.sendReason(code, reason)
		c.Closed()
	}
}

func (c *Conn) sendReason(code mqtt.Code, reason string) {
	properties := mqtt.Properties(nil).Append(mqtt.Property{ID: mqtt.ReasonString, Value: []byte(reason)})
	if c.packetMax > 0 && int64(len(properties)+packetRoom) > int64(c.packetMax) {
		properties = nil
	}
	switch out := c.scratch().out; {
	case code == mqtt.Success:
	case c.stage == connected:
		c.send(mqtt.AppendDisconnect(out, c.version, code, properties))
	case c.version != 0 || code == mqtt.UnsupportedVersion:
		c.send(mqtt.AppendConnAck(out, c.version, false, connAckCode(code), properties))
	}
}

// packetRoom is the size of a CONNACK or DISCONNECT without its properties, at most, in bytes.
const packetRoom = 8

// connAckCode replaces the codes that only a DISCONNECT may have.
func connAckCode(code mqtt.Code) mqtt.Code {
	switch code {
	case mqtt.ServerShuttingDown, mqtt.AdministrativeAction:
		return mqtt.ServerUnavailable
	case mqtt.SessionTakenOver:
		return mqtt.UnspecifiedError
	case mqtt.MaximumConnectTime:
		return mqtt.NotAuthorized
	}
	return code
}

// StopReceiving handles a connection that can get no more packets, while its input is still published. The other members of its
// shared subscriptions get the messages from now on.
func (c *Conn) StopReceiving() {
	if c.stage != connected || c.deaf {
		return
	}
	c.deaf = true
	c.client.DropAllSubs()
	c.runner.run(func(b *broker.Broker) { b.Offline(&c.brokerConn) })
}

// Closed ends the input and the timers, and takes the session offline. It may be called more than once, and during Data.
//
// It runs before the socket closes, and its first event is not ordered. So nothing that the client does after it has seen the close
// can overtake that event.
func (c *Conn) Closed() {
	if c.closing {
		return
	}
	for _, sub := range c.client.Subs {
		if sub.Queue != "" { // the broker relies on other servers learning of this before it leaves the group itself
			c.client.DropSub(sub)
		}
	}
	if c.stage >= awaitingSession {
		c.runner.run(func(b *broker.Broker) { b.Leaving(&c.brokerConn) })
	}
	c.closing = true
	c.deaf = true
	if c.status != nil {
		c.loop().Cancel(&c.status.timer)
	}
	c.loop().Cancel(&c.timer)
	if !c.parsing {
		c.leave()
	}
}

// leave posts the last event of the connection. Only its will may follow.
// The event lets the client's next connection publish, so it waits for the flush of the messages of this one.
func (c *Conn) leave() {
	if c.stage < awaitingSession {
		return
	}
	c.aliases = nil // a delayed will keeps the connection
	c.runner.drain(c.client.Dispatcher)
	d := broker.Disconnect{Expiry: c.sessionExpiry(), Will: !c.revoked && c.stage == connected}
	c.runner.work.Add(1)
	c.loop().AfterFlush(func() {
		c.runner.run(func(b *broker.Broker) {
			if len(c.parked) > 0 {
				b.GoneLater(&c.brokerConn, d)
			}
		})
		c.runner.post(event{conn: c, ordered: true, call: func(b *broker.Broker) { b.Gone(&c.brokerConn, d) }})
		c.runner.work.Add(-1)
	})
}

// peer is a Conn as the broker sees it. It implements broker.Peer; the methods run on the runner's loop.
type peer Conn

func (p *peer) Send(packet []byte) {
	l := p.runner.d.Loop
	if q := l.Queue(p.client.Conn, len(packet)); q != nil {
		l.Append(q, packet)
	}
}

func (p *peer) SendMessage(head, payload []byte) {
	r := p.runner
	if p.stagedStep != r.steps {
		p.staged = 0
		p.stagedStep = r.steps
	}
	p.staged += len(head) + len(payload)
	payload, shared := r.output.share(payload)
	r.d.QueueEncoded(p.client.Conn, head, payload, shared)
}

func (p *peer) Backlog() int {
	if p.stagedStep != p.runner.steps {
		return int(p.client.Conn.Pending())
	}
	return int(p.client.Conn.Pending()) + p.staged
}

// onLoop runs f on the connection's loop, after the packets of this step.
func (p *peer) onLoop(f func()) {
	p.runner.d.Loop.AfterFlush(func() { p.client.Dispatcher.Loop.PostTask(f) })
}

func (p *peer) Accept(r broker.Resumed) { p.onLoop(func() { (*Conn)(p).accepted(r) }) }

func (p *peer) Close(code mqtt.Code, reason string) {
	p.onLoop(func() { (*Conn)(p).displaced(code, reason) })
}

var _ broker.SocketPeer = (*peer)(nil)

func (p *peer) CheckSocket() {
	p.onLoop(func() {
		closed := p.closing || p.client.Conn.Peer() != loop.PeerThere
		p.runner.run(func(b *broker.Broker) { b.SocketChecked(&p.brokerConn, closed) })
	})
}

func (p *peer) PublishWill() {
	p.runner.work.Add(1)
	p.onLoop(func() {
		c := (*Conn)(p)
		c.publishWill()
		c.loop().AfterFlush(func() {
			c.runner.drain(c.client.Dispatcher)
			c.runner.run(func(b *broker.Broker) { b.WillPublished(&c.brokerConn) })
			c.runner.work.Add(-1)
		})
	})
}
