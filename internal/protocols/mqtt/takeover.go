package mqtt

import (
	"time"

	"peregrine/codec/mqtt"
	"peregrine/internal/protocols/mqtt/broker"
	"peregrine/internal/protocols/mqtt/message"
)

// takeover ends a connection whose client id another one has taken. The input that the client has sent is published first, without
// answers, and the next connection waits for that. The connection's loop owns a takeover.
//
// The input waits neither for the rate limit, which keeps the debt, nor for receivers that have stalled. It ends with a DISCONNECT,
// EOF, silence or a limit. The server sends nothing until then. A client that has closed its socket would answer with a reset, and
// discard its unsent bytes.
type takeover struct {
	conn   *Conn
	reason string
	began  int64 // loop time
	bytes  int   // of the messages so far

	hurries  bool // the holds of the connection do not count, if mayHurry agrees
	admitted bool // the next packet may be read to its end
	blocked  bool // the next packet is a PUBLISH that has to wait
	ended    bool // only the input that has arrived follows
}

const (
	// takeoverPoll is the time between two looks at the input.
	takeoverPoll = 5 * time.Millisecond
	// takeoverSilence is the time without input after which no more is expected.
	takeoverSilence = 100 * time.Millisecond
	// takeoverPatience bounds the wait for receivers that take no message.
	takeoverPatience = time.Second

	// The next three end the input of a client that goes on sending. Bytes that have arrived by then are still published.

	takeoverTime     = 2 * time.Second  // if the server keeps up
	takeoverTimeMax  = 10 * time.Second // otherwise
	takeoverBytesMax = 16 << 20         // more than the socket buffers of both sides
)

// yield begins the takeover of c.
func yield(c *Conn, reason string) {
	t := &takeover{conn: c, reason: reason, began: c.loop().Now(), admitted: true} // the loop may be reading a large packet
	if c.stage != connected || c.client.Conn.Silence() >= takeoverSilence {
		t.closeSocket()
		return
	}
	c.takeover = t
	c.StopReceiving()
	c.runner.run(func(b *broker.Broker) { b.Leaving(&c.brokerConn) })
	c.endResumedPublishes()
	t.poll()
}

// poll decides whether the input goes on, and arranges the next call.
func (t *takeover) poll() {
	c := t.conn
	now := c.loop().Now()
	elapsed := time.Duration(now - t.began)
	silence := c.client.Conn.Silence()
	switch {
	case t.ended:
	case silence >= takeoverSilence, silence > 0 && elapsed >= takeoverTime:
		t.closeSocket()
	case elapsed >= takeoverTimeMax, t.bytes >= takeoverBytesMax:
		t.ended = true
		c.sendReason(mqtt.SessionTakenOver, t.reason)
		c.session.EndInput()
	}
	if c.closing {
		return
	}
	stalled := time.Duration(now-max(c.lastPacket, t.began)) >= takeoverPatience
	t.hurries = t.hurries || stalled || t.ended || c.session.Pause() > 0
	delay := takeoverPoll
	switch {
	case !c.client.Held():
	case t.blocked && !t.mayHurry():
		delay = takeoverSilence
	case t.hurries:
		c.client.Conn.PauseReading(false)
	}
	c.loop().AfterFunc(&c.timer, delay, t.poll)
}

// mayHurry reports whether a message may be published although the connection is held.
//
// A connection that has begun with a debt gets no further credit until that debt is paid. Otherwise a series of takeovers would
// lift the rate limit. The limit of bytes is for compressed input, which the socket buffers do not bound.
func (t *takeover) mayHurry() bool {
	c := t.conn
	hasCredit := c.loop().Now() >= c.paidAt || c.session.Pause() == 0
	hasMemory := t.bytes < 2*takeoverBytesMax && !c.runner.overflows() && c.service.free() >= takeoverBytesMax
	return t.hurries && hasCredit && hasMemory
}

// admits reports whether the next packet may be handled now.
func (t *takeover) admits(next mqtt.Type) bool {
	client := t.conn.client
	t.admitted = t.admitted || next != mqtt.Publish || !client.Held() || t.mayHurry()
	t.blocked = !t.admitted
	if t.blocked {
		client.Conn.PauseReading(true)
	}
	return t.admitted
}

// closeSocket tells the client the reason, and closes the connection.
func (t *takeover) closeSocket() { t.conn.close(mqtt.SessionTakenOver, t.reason) }

// handle takes a packet.
func (t *takeover) handle(p *mqtt.Packet) {
	c := t.conn
	t.admitted = false
	switch p.Type {
	case mqtt.Disconnect:
		c.onDisconnect(p)
	case mqtt.PubRel:
		c.received.Remove(p.ID)
	case mqtt.Publish:
		t.bytes += len(p.Topic) + len(p.Properties) + len(p.Payload)
		if subject := c.subjectOf(p); subject != nil && !c.publishUnanswered(p, subject) {
			c.violation(mqtt.ProtocolError, "a message is not valid, or exceeds the maximum payload")
		}
	}
}

// unfenced reports whether the next connection may have published already, and nothing stops older values of this one.
func (c *Conn) unfenced() bool { return c.brokerConn.Overtaken && c.fencingToken == "" }

// resends reports whether a message is left to the next connection. A client that resumes its session sends each message again
// that has no answer. A first copy would duplicate QoS 2, whose packet id the session cannot learn any more. With QoS 1, it could
// overtake an earlier message that the next connection has fenced.
func (c *Conn) resends(p *mqtt.Packet) bool {
	resumed := c.sessionExpiry() > 0 && !c.brokerConn.Discarded
	return resumed && (p.QoS == 2 || (p.QoS == 1 && c.brokerConn.Overtaken))
}

// publishUnanswered publishes a message during a takeover. It returns false if the message is not valid.
func (c *Conn) publishUnanswered(p *mqtt.Packet, subject []byte) bool {
	if c.resends(p) {
		return true
	}
	if c.unfenced() && (c.brokerConn.NeedsFencing(subject, p.Retain) || message.Sparkplug(subject) == message.Birth) {
		c.session.Lose(len(p.Topic) + len(p.Properties) + len(p.Payload)) // it could replace a newer value
		return true
	}
	if p.QoS == 2 {
		c.forgetRejected()
		if c.received.Has(p.ID) {
			return true
		}
		c.received.Add(p.ID)
	}
	s := c.scratch()
	var ok bool
	s.reply, ok = replyOf(s.reply[:0], p.Properties, subject)
	if !ok || (p.QoS == 2 && c.limits.RejectQoS2) {
		return false
	}
	return c.publish(p, subject, s.reply, 0) != mqtt.PacketTooLarge
}
