package mqtt

import (
	"peregrine/codec/mqtt"
	"peregrine/internal/protocols/mqtt/broker"
	"peregrine/internal/protocols/mqtt/topic"
)

// resumePublishes holds the client until the messages that it has left with nats-server are published, see broker.Unpublished.
func (c *Conn) resumePublishes() {
	c.resuming = true
	c.client.Hold()
	c.runner.run(func(b *broker.Broker) {
		b.ReadUnpublished(&c.brokerConn, func(u *broker.Unpublished) { (*peer)(c).onLoop(func() { c.resumePublish(u) }) })
	})
}

// endResumedPublishes reads the client again. The stream keeps the remaining messages for the next connection.
func (c *Conn) endResumedPublishes() {
	if c.resuming {
		c.resuming = false
		c.client.Release()
	}
}

// resumePublish drops a message that the client may no longer publish. A closed connection would fail again on each attempt.
func (c *Conn) resumePublish(u *broker.Unpublished) {
	switch {
	case c.closing || !c.resuming:
		return
	case u == nil:
		c.endResumedPublishes()
		return
	case c.received.Has(u.ID):
		c.answer(answerEvent, mqtt.PubRec, u.ID, mqtt.Success)
		return
	}
	code := mqtt.TopicNameInvalid
	name, _ := topic.AppendName(nil, u.Subject) // AppendSubject checks the result
	if subject, ok := topic.AppendSubject(nil, name); ok && len(name) > 0 {
		code = c.publish(&mqtt.Packet{ID: u.ID, QoS: 2, Retain: u.Retain, Payload: u.Payload}, subject, nil, mqtt.PubRec)
		c.client.Dispatcher.PublishTally(&c.client.Origin)
	}
	if code != mqtt.Success {
		c.client.Errorf("A migrated QoS 2 message to %.200q is rejected with reason code %#x", u.Subject, uint8(code))
		c.answer(answerEvent, mqtt.PubRec, u.ID, code)
	}
}
