package mqtt

import (
	"time"

	"peregrine/codec/mqtt"
	"peregrine/internal/protocols/mqtt/broker"
)

// takeover ends a connection whose client id another one has taken. The input that the client has sent is published first, without
// answers, and the next connection waits for that. The connection's loop owns a takeover.
//
//	read as usual ─ the connection has to wait ─▶ read into a backlog
//	      └─────────────────┬─────────────────────────────┘
//	  DISCONNECT, EOF, silence or a limit ─▶ the socket closes ─▶ the backlog is published, see backlog.go
//
// The server sends nothing until the end. A client that has closed its socket would answer with a reset, and discard its unsent bytes.
type takeover struct {
	conn   *Conn
	reason string
	began  int64 // loop time
	bytes  int   // of the messages that were read as usual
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
	t := &takeover{conn: c, reason: reason, began: c.loop().Now()}
	if c.stage != connected || c.client.Conn.Silence() >= takeoverSilence {
		t.closeSocket()
		return
	}
	c.takeover = t
	c.client.DropAllSubs()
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
	stalled := time.Duration(now-max(c.lastPacket, t.began)) >= takeoverPatience
	switch {
	case silence >= takeoverSilence, silence > 0 && elapsed >= takeoverTime:
		t.closeSocket()
		return
	case elapsed >= takeoverTimeMax, t.bytes >= takeoverBytesMax, c.backlog != nil && c.backlog.large():
		t.collect()
		t.closeSocket()
		return
	case stalled, c.session.Pause() > 0, c.unfenced():
		t.collect()
	}
	if !c.closing {
		c.loop().AfterFunc(&c.timer, takeoverPoll, t.poll)
	}
}

// collect passes all further input to a backlog.
func (t *takeover) collect() {
	c := t.conn
	if c.backlog != nil {
		return
	}
	if c.session.Drain() {
		c.backlog = &backlog{conn: c}
	} else {
		t.closeSocket()
	}
}

// closeSocket tells the client the reason, and ends its input.
func (t *takeover) closeSocket() {
	c := t.conn
	if c.closing {
		return
	}
	c.loop().Cancel(&c.timer)
	c.sendReason(mqtt.SessionTakenOver, t.reason)
	if c.backlog == nil {
		c.Closed()
		c.session.Close(mqtt.SessionTakenOver)
		return
	}
	if c.client.Conn.Silence() > 0 { // the next connection does not wait for the last output of this one
		c.Closed()
	}
	c.session.EndInput()
}

// handle takes a packet that is read as usual.
func (t *takeover) handle(p *mqtt.Packet) {
	c := t.conn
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
