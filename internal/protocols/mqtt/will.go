package mqtt

import (
	"bytes"
	"cmp"
	"slices"

	"peregrine/account"
	"peregrine/codec"
	"peregrine/codec/mqtt"
	"peregrine/internal/delivery"
	"peregrine/internal/protocols/mqtt/broker"
	"peregrine/internal/protocols/mqtt/message"
	"peregrine/internal/protocols/mqtt/topic"
	"peregrine/sublist"
)

func (c *Conn) readWill(in *mqtt.Login) {
	subject, ok := topic.AppendSubject(nil, in.WillTopic)
	_, replyOK := replyOf(nil, in.WillProperties, subject)
	switch {
	case !ok || !replyOK:
		c.violation(mqtt.TopicNameInvalid, "the will topic or its response topic is not valid")
	case in.WillQoS == 2 && c.limits.RejectQoS2:
		c.violation(mqtt.QoSNotSupported, "server does not accept QoS2 for Will messages")
	case in.WillRetain && c.refusesRetain():
	case !c.addState(willMemory(len(subject) + len(in.WillPayload) + len(in.WillProperties))):
	default:
		delay, _ := in.WillProperties.Get(mqtt.WillDelay)
		c.brokerConn.Will = &broker.Will{
			Subject: string(subject), Payload: bytes.Clone(in.WillPayload), Properties: slices.Clone(in.WillProperties),
			Delay: delay.Number, QoS: in.WillQoS, Retain: in.WillRetain,
		}
	}
}

// mayStoreWill reports whether another server may publish the will in the client's name.
func (c *Conn) mayStoreWill() bool {
	subject := c.client.Mapped(&codec.Frame{Subject: []byte(c.brokerConn.Will.Subject)}, nil).Subject
	rules := c.client.Rules()
	return ordinary(subject) && (rules == nil || rules.MayPublish(subject))
}

// ordinary reports whether a message on subject commands no server. The user of a stored will may be unknown here.
func ordinary(subject []byte) bool {
	for _, prefix := range [...]string{"$JS.", "$MQTT.", "$NRG.", "$GR.", "_GR_.", "$SYS."} {
		if bytes.HasPrefix(subject, []byte(prefix)) {
			return bytes.HasPrefix(subject, []byte("$SYS.broker."))
		}
	}
	return len(subject) > 0
}

// publishWill runs after the end of the connection.
func (c *Conn) publishWill() {
	w := c.brokerConn.Will
	s := c.scratch()
	subject := []byte(w.Subject)
	if w.User != "" { // a reload does not reach the permissions of a closed connection
		mapped := c.client.Mapped(&codec.Frame{Subject: subject}, nil).Subject
		if len(mapped) > 0 && !mayPublish(c.service.User(c.client.Account, w.User), mapped) {
			c.client.Errorf("Publish Violation - Subject %q", mapped)
			return
		}
	}
	s.reply, _ = replyOf(s.reply[:0], w.Properties, subject)
	if c.publish(packetOf(w), subject, s.reply, 0) == mqtt.PacketTooLarge {
		c.client.Errorf("The will is not published, because it exceeds the maximum payload")
	}
	c.client.Dispatcher.PublishTally(&c.client.Origin)
}

// drain keeps the messages that the loop of d has sent to other servers ahead of those of a client's next connection, which may be
// on another loop. It runs on the loop of d.
func (r *runner) drain(d *delivery.Dispatcher) {
	if links := delivery.ExchangeOf(r.account).Ledger(); links != nil {
		links.Drain(d)
	}
}

// mayPublish reports whether u exists and may publish to subject.
func mayPublish(u *account.User, subject []byte) bool {
	return u != nil && (u.Permissions.Rules() == nil || u.Permissions.Rules().MayPublish(subject))
}

func packetOf(w *broker.Will) *mqtt.Packet {
	return &mqtt.Packet{QoS: w.QoS, Retain: w.Retain, Properties: w.Properties, Payload: w.Payload}
}

func (h host) WillMessage(w *broker.Will, kept string) (m message.Message, ok bool) {
	m.Subject = []byte(w.Subject)
	h.output.will = true
	if !sublist.IsValidSubject(w.Subject) || sublist.HasWildcard(w.Subject) || w.QoS > 2 || !wellFormed(w.Properties) {
		h.Warnf("MQTT in account %q: a stored will is damaged and is dropped", h.account.Name)
		return m, false
	}
	p := packetOf(w)
	if message.Sparkplug(m.Subject) == message.Death {
		p.Payload = message.Stamped(p.Payload, unixMillis())
	}
	if m.Reply, ok = replyOf(nil, w.Properties, m.Subject); !ok ||
		(len(m.Reply) > 0 && (delivery.ReservedReply(m.Reply) || topic.Reserved(m.Reply))) {
		return m, false
	}
	if ms := h.account.Mappings.Load(); ms != nil {
		if mapped, changed := ms.Map(nil, m.Subject, "", nil); changed {
			m.Subject = mapped
		}
	}
	if w.User != "" {
		// Servers with links need not have the same users, so a missing one says nothing there.
		if u := h.service.User(h.account, w.User); (u != nil || !h.settings.Load().Linked) && !mayPublish(u, m.Subject) {
			h.Warnf("MQTT in account %q: a stored will is dropped, because its user may not publish to %q now", h.account.Name, m.Subject)
			return m, false
		}
	}
	m.Header = message.AppendHeader(nil, p, kept, unixMillis)
	m.Payload = p.Payload
	message.Seal(m.Header, m.Subject)
	return m, ordinary(m.Subject)
}

func (h host) DeliverWill(j *broker.Job) (waits bool) {
	m := &j.Message
	content := slices.Concat(m.Header, m.Payload)
	f := &codec.Frame{
		Op: codec.OpHPub, Subject: m.Subject, Reply: m.Reply, Payload: content, Size: len(content), HeaderLen: len(m.Header),
		HdrToken: appendSize(nil, uint(len(m.Header))), SizeToken: appendSize(nil, uint(len(content))),
	}
	h.d.PublishTally(&h.output.origin)
	pending := h.service.scratch[h.d.Index].publication.deliver(h.runner, nil, f, j, cmp.Or(h.settings.Load().StoredMax, -1))
	return pending != nil && h.receipts.await(pending)
}

func wellFormed(ps mqtt.Properties) bool {
	for len(ps) > 0 {
		if _, ok := ps.Next(); !ok {
			return false
		}
	}
	return true
}
