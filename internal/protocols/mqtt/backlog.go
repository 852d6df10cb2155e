package mqtt

import (
	"bytes"
	"time"

	"peregrine/codec/mqtt"
	"peregrine/internal/protocols/mqtt/message"
)

// backlog holds the packets that a connection could not handle during its takeover, because of its rate or of its receivers. The
// will depends on a DISCONNECT among them. So they are read at once, and published later.
//
//	collect ─▶ scan ─▶ up to the last state, ahead of the rate ─▶ until it has to wait ─▶ Conn.leave ─▶ the rest
//
// A state is a message that must not follow a newer value or the will of its client, see broker.Conn.NeedsFencing. After Conn.leave
// nothing orders or fences it, so it is dropped. The connection's loop owns a backlog.
type backlog struct {
	conn    *Conn
	packets []byte // not handled yet
	early   int    // bytes of packets up to the end of the last state
	size    int    // its part of Service.backlogBytes
	lost    int    // bytes
	movedAt int64  // loop time of the last packet that was handled, or of scan
	full    bool   // later input is dropped
	left    bool   // Conn.leave has run
}

const (
	// advanceMax is how far the states may run ahead of the rate. The budget keeps that debt, so further takeovers gain nothing.
	advanceMax = 10 * time.Second
	// backlogPackets bounds the packets of one step.
	backlogPackets = 256
	// These bound the time between two steps. A reload or a stop may lift the limit of rate at any time.
	backlogWaitMin, backlogWaitMax = time.Millisecond, 250 * time.Millisecond
)

// collect copies input.
func (b *backlog) collect(input []byte) {
	total := &b.conn.service.backlogBytes
	b.full = b.full || total.Load()+int64(len(input)) > 4*b.conn.service.Share()
	if b.full {
		b.lost += len(input)
		return
	}
	total.Add(int64(len(input)))
	b.packets = append(b.packets, input...)
	b.size += len(input)
}

// large reports whether the input has to end.
func (b *backlog) large() bool {
	return b.full || int64(b.size) >= min(b.conn.service.Share()/2, takeoverBytesMax)
}

// scan finds the last state and the DISCONNECT. It cuts the packets off at a DISCONNECT or an error.
func (b *backlog) scan() {
	c := b.conn
	parser, aliases, p, end := c.parser, c.aliases, &c.scratch().packet, 0
	c.aliases = nil
	for _, subject := range aliases {
		c.aliases = append(c.aliases, bytes.Clone(subject))
	}
	for end < len(b.packets) {
		size, err := parser.Next(b.packets[end:], p)
		if err != nil || size == 0 || size > len(b.packets)-end {
			break
		}
		if p.Type == mqtt.Disconnect {
			c.onDisconnect(p)
			b.packets = b.packets[:end]
			break
		}
		if p.Type == mqtt.Publish {
			subject := c.subjectOf(p)
			if subject == nil {
				break
			}
			if b.isState(p, subject) {
				b.early = end + size
			}
		}
		end += size
	}
	b.lost += len(b.packets) - end
	b.packets = b.packets[:end]
	c.aliases = aliases
}

func (b *backlog) isState(p *mqtt.Packet, subject []byte) bool {
	return b.conn.brokerConn.NeedsFencing(subject, p.Retain) || message.Sparkplug(subject) == message.Birth
}

// step publishes the packets that are due, and arranges the next step.
func (b *backlog) step() {
	c := b.conn
	c.limits = c.session.Limits()
	pause := c.session.Pause()
	now := c.loop().Now()
	stalled := time.Duration(now-b.movedAt) >= takeoverPatience && b.receiversBehind(pause)
	for n := 0; ; n++ {
		if (b.early <= 0 && (pause > 0 || stalled)) || pause > advanceMax {
			b.leave()
		}
		if len(b.packets) == 0 || n == backlogPackets || (b.left && pause > 0) || b.receiversBehind(pause) {
			break
		}
		b.handleNext()
		b.movedAt = now
		pause = c.session.Pause()
	}
	c.client.Dispatcher.PublishTally(&c.client.Origin)
	if len(b.packets) == 0 {
		b.end()
		return
	}
	if !b.left {
		pause = 0
	}
	pause = max(pause, time.Duration(now-b.movedAt)/4)
	c.loop().AfterFunc(&c.timer, min(max(pause, backlogWaitMin), backlogWaitMax), b.step)
}

// receiversBehind reports whether the broker or a stream slows the client. During a pause, the client is held for its rate.
func (b *backlog) receiversBehind(pause time.Duration) bool {
	c := b.conn
	return c.runner.reaches(c.cost.Load(), connShares) || c.runner.full() || (pause == 0 && c.client.Held())
}

func (b *backlog) handleNext() {
	c := b.conn
	p := &c.scratch().packet
	size, err := c.parser.Next(b.packets, p)
	if err != nil { // scan has parsed the same bytes
		b.lost += len(b.packets)
		b.packets = nil
		return
	}
	b.packets = b.packets[size:]
	b.early -= size
	switch {
	case p.Type == mqtt.PubRel:
		c.received.Remove(p.ID)
	case p.Type == mqtt.Publish && !b.publish(p):
		b.lost += size
	}
}

// publish returns false if the message is lost.
func (b *backlog) publish(p *mqtt.Packet) bool {
	c := b.conn
	subject := c.subjectOf(p)
	if (b.left || c.unfenced()) && b.isState(p, subject) {
		return c.resends(p)
	}
	return c.publishUnanswered(p, subject)
}

// leave lets the will and the next connection go on, after the subscribers have the messages so far.
func (b *backlog) leave() {
	if !b.left {
		b.left = true
		b.conn.loop().AfterFlush(b.conn.leave)
	}
}

// end drops the remaining packets, and lets the server's session end.
func (b *backlog) end() {
	c := b.conn
	lost := b.lost + len(b.packets)
	c.backlog = nil
	c.aliases = nil
	c.service.backlogBytes.Add(-int64(b.size))
	c.loop().Cancel(&c.timer)
	b.leave()
	c.loop().PostTask(func() { c.session.Drained(lost) })
}
