package mqtt

import (
	"bytes"

	"peregrine/codec"
	"peregrine/codec/mqtt"
	"peregrine/internal/delivery"
	"peregrine/internal/protocols/mqtt/broker"
	"peregrine/internal/protocols/mqtt/message"
	"peregrine/internal/protocols/mqtt/topic"
)

// answers has the packet that acknowledges a PUBLISH, by QoS.
var answers = [...]mqtt.Type{0, mqtt.PubAck, mqtt.PubRec}

func (c *Conn) onPublish(p *mqtt.Packet) {
	s := c.scratch()
	subject := c.subjectOf(p)
	if subject == nil {
		return
	}
	var ok bool
	if s.reply, ok = replyOf(s.reply[:0], p.Properties, subject); !ok {
		c.violation(mqtt.ProtocolError, "the response topic is not valid")
		return
	}
	if (p.Retain && c.refusesRetain()) || (p.QoS == 2 && !c.takesQoS2(p)) {
		return
	}
	switch code := c.publish(p, subject, s.reply, answers[p.QoS]); {
	case code == mqtt.PacketTooLarge:
		c.violation(code, "maximum payload exceeded")
	case code != mqtt.Success && p.QoS > 0:
		c.answer(answerEvent, answers[p.QoS], p.ID, code)
	}
}

// subjectOf returns the subject of a PUBLISH, which is borrowed. It returns nil after it has closed the connection.
func (c *Conn) subjectOf(p *mqtt.Packet) []byte {
	var known *[]byte
	if len(p.Properties) > 0 {
		if alias, ok := p.Properties.Get(mqtt.TopicAlias); ok {
			if alias.Number == 0 || alias.Number > aliasMax {
				c.violation(mqtt.TopicAliasInvalid, "topic alias is 0 or above the maximum")
				return nil
			}
			const sliceBytes = 24
			if more := int(alias.Number) - len(c.aliases); more > 0 && !c.addState(more*sliceBytes) {
				return nil
			}
			for len(c.aliases) < int(alias.Number) {
				c.aliases = append(c.aliases, nil)
			}
			known = &c.aliases[alias.Number-1]
		}
	}
	if len(p.Topic) == 0 {
		if known == nil || *known == nil {
			c.violation(mqtt.ProtocolError, "topic cannot be empty")
			return nil
		}
		return *known
	}
	s := c.scratch()
	var ok bool
	if s.subject, ok = topic.AppendSubject(s.subject[:0], p.Topic); !ok {
		c.violation(mqtt.TopicNameInvalid, "topic contains a wildcard or a control character, or is too long")
		return nil
	}
	if known != nil {
		before := cap(*known)
		*known = append((*known)[:0], s.subject...)
		if more := cap(*known) - before; more > 0 && !c.addState(more) {
			return nil
		}
	}
	return s.subject
}

// replyOf appends the subject of the response topic, if there is one. It returns false if that topic is not valid.
func replyOf(dst []byte, ps mqtt.Properties, subject []byte) ([]byte, bool) {
	if len(ps) == 0 {
		return dst, true
	}
	response, has := ps.Get(mqtt.ResponseTopic)
	if !has {
		return dst, true
	}
	dst, ok := topic.AppendSubject(dst, response.Value)
	return dst, ok && len(subject)+len(dst) <= topic.SubjectMax
}

// takesQoS2 reports whether a PUBLISH of QoS 2 is a new message. Otherwise it answers, or closes the connection.
func (c *Conn) takesQoS2(p *mqtt.Packet) bool {
	c.forgetRejected()
	switch {
	case c.limits.RejectQoS2:
		c.violation(mqtt.QoSNotSupported, "QoS=2 is disabled for PUBLISH messages")
	case c.received.Has(p.ID):
		c.answer(answerEvent, mqtt.PubRec, p.ID, mqtt.Success)
	case c.version == mqtt.V5 && c.received.Len() >= receiveMax:
		c.violation(mqtt.ReceiveMaximumExceeded, "receive maximum exceeded")
	default:
		return true
	}
	return false
}

// rejectedID is an element of a list of packet ids whose PUBREC has an error code. No PUBREL follows, and the client may use them again.
type rejectedID struct {
	id   uint16
	next *rejectedID
}

// noteRejected runs on the runner's loop, before the PUBREC is sent.
func (c *Conn) noteRejected(id uint16) {
	e := &rejectedID{id: id, next: c.rejected.Load()}
	for !c.rejected.CompareAndSwap(e.next, e) {
		e.next = c.rejected.Load()
	}
}

// forgetRejected brings c.received up to date.
func (c *Conn) forgetRejected() {
	for e := c.rejected.Swap(nil); e != nil; e = e.next {
		c.received.Remove(e.id)
	}
}

// refusesRetain closes a connection of version 5 that asks to retain a message although the server cannot. Version 3.1.1
// has no way to tell the client, so its message is only delivered.
func (c *Conn) refusesRetain() bool {
	if c.limits.Streamless && c.version == mqtt.V5 {
		c.violation(mqtt.RetainNotSupported, "retained messages need JetStream")
	}
	return c.closing
}

func (c *Conn) onRelease(p *mqtt.Packet) {
	c.forgetRejected()
	code := mqtt.Success
	if c.received.Remove(p.ID) {
		c.keys.Release(p.ID)
	} else {
		code = mqtt.PacketIDNotFound
	}
	c.answer(releaseEvent, mqtt.PubComp, p.ID, code)
}

// publish publishes a message of the client. The broker sends answer when the message is safe. Any other result than
// Success means that nothing was published or answered. p may be changed.
func (c *Conn) publish(p *mqtt.Packet, subject, reply []byte, answer mqtt.Type) mqtt.Code {
	event := message.Sparkplug(subject)
	if event == message.Death {
		p.Payload = message.Stamped(p.Payload, unixMillis())
	}
	mark := ""
	if p.QoS > 0 {
		mark = *c.runner.mark.Load()
	}
	f := c.frame(p, subject, reply, mark)
	// the parser has checked the Maximum Packet Size, and headers may be larger than properties
	announced := c.version == mqtt.V5
	if c.tooLarge(f) && p.QoS == 1 && mark != "" && !announced { // without the mark, a session on another server gets the message twice
		f = c.frame(p, subject, reply, "")
	}
	if c.tooLarge(f) && !announced {
		return mqtt.PacketTooLarge
	}
	c.client.Dispatcher.Count(f)
	c.session.Spend(len(p.Payload) + len(p.Properties))
	if f = c.client.Mapped(f, nil); len(f.Subject) == 0 { // a mapping drops the message
		if answer != 0 {
			c.answer(answerEvent, answer, p.ID, mqtt.Success)
		}
		return mqtt.Success
	}
	if topic.Reserved(f.Subject) || !c.client.MayPublish(f.Subject) ||
		(len(reply) > 0 && (delivery.ReservedReply(reply) || topic.Reserved(reply))) {
		c.client.Errorf("Publish Violation - Subject %q", f.Subject)
		return mqtt.NotAuthorized
	}
	f = c.client.WithAsker(c.client.Account, f)
	if c.client.Dispatcher.TellsSenders() {
		if f, _ = c.client.WithSender(c.client.Account, f, subject); c.limits.ServerPayload >= 0 && f.Size > c.limits.ServerPayload &&
			!announced {
			return mqtt.PacketTooLarge
		}
	}
	c.pass(f, p, answer, mark)
	if event == message.Birth {
		certificate := append([]byte(message.CertificatePrefix), f.Subject...)
		p.QoS = 0
		p.Retain = true
		c.pass(c.frame(p, certificate, nil, ""), p, 0, "")
	}
	if s := c.scratch(); cap(s.content) > scratchMax {
		s.content = nil
	}
	return mqtt.Success
}

func (c *Conn) tooLarge(f *codec.Frame) bool {
	return c.limits.Payload >= 0 && f.Size > c.limits.Payload
}

// frame returns the message in the form of an HPUB. It is valid until the next call.
func (c *Conn) frame(p *mqtt.Packet, subject, reply []byte, mark string) *codec.Frame {
	s := c.scratch()
	s.content = message.AppendHeader(s.content[:0], p, mark, unixMillis)
	if c.fencingToken != "" && c.brokerConn.NeedsFencing(subject, p.Retain) {
		s.content = message.WithFencingToken(s.content, c.fencingToken)
		if c.limits.Payload >= 0 && len(s.content)+len(p.Payload) > c.limits.Payload { // the token must not lower the limit
			s.content = message.AppendHeader(s.content[:0], p, mark, unixMillis)
		}
	}
	header := len(s.content)
	s.content = append(s.content, p.Payload...)
	s.sizes = appendSize(s.sizes[:0], uint(header))
	split := len(s.sizes)
	s.sizes = appendSize(s.sizes, uint(len(s.content)))
	f := &s.frame
	f.Op = codec.OpHPub
	f.Subject = subject
	f.Reply = nil
	f.Payload = s.content
	f.Size = len(s.content)
	f.HeaderLen = header
	f.HdrToken, f.SizeToken = s.sizes[:split], s.sizes[split:]
	if len(reply) > 0 {
		f.Reply = reply
	}
	return f
}

// appendSize is codec.AppendUint with a shortcut for the usual sizes of headers and messages.
func appendSize(dst []byte, n uint) []byte {
	switch {
	case n < 10 || n >= 1000:
		return codec.AppendUint(dst, uint64(n))
	case n < 100:
		return append(dst, byte('0'+n/10), byte('0'+n%10))
	}
	return append(dst, byte('0'+n/100), byte('0'+n/10%10), byte('0'+n%10))
}

// pass gives a message that the client may publish to its receivers and to the broker.
func (c *Conn) pass(f *codec.Frame, p *mqtt.Packet, answer mqtt.Type, mark string) {
	retain := p.Retain && !c.limits.Streamless
	if p.QoS == 0 && !retain {
		c.client.Publish(f, nil, nil, nil)
		return
	}
	if mark != "" {
		message.Seal(f.Header(), f.Subject)
	}
	borrowed := message.Message{Subject: f.Subject, Reply: f.Reply, Header: f.Header(), Payload: f.Body()}
	cost := jobCost + borrowed.Size()
	j := &broker.Job{Conn: &c.brokerConn, Answer: answer, ID: p.ID, Message: borrowed.Clone(), QoS: p.QoS, Chooses: mark != "", Cost: cost}
	if answer == mqtt.PubRec && c.sessionExpiry() > 0 {
		j.Key = c.keys.Of(p.ID, p.Payload)
	}
	if retain {
		j.Retains = true
		c.runner.retaining.Add(1)
		c.runner.post(event{kind: retainEvent, job: j}) // I3
	}
	if answer == mqtt.PubRec {
		c.received.Add(p.ID)
	}
	if p.QoS == 0 {
		c.client.Publish(f, nil, nil, nil)
		c.post(event{kind: answerEvent, job: j}, cost)
		return
	}
	pending := c.scratch().publication.deliver(c.runner, c.client, f, j, c.limits.Payload)
	c.post(event{kind: publishEvent, conn: c, ordered: true, job: j, receipt: pending}, cost)
}

// certificate reports whether a message is the retained copy of a Sparkplug birth. It keeps RETAIN for all subscribers, as in nats-server.
func certificate(subject []byte) bool {
	return bytes.HasPrefix(subject, []byte(message.CertificatePrefix))
}
