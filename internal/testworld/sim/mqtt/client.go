package mqtt

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"time"

	"peregrine/codec/mqtt"
	"peregrine/internal/protocols/mqtt/broker"
	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
)

// client follows the standard. Only tasks may call the methods that wait.
type client struct {
	*Run
	id      string
	version mqtt.Version
	kept    bool
	fresh   bool                // the next CONNECT is a clean start
	will    func() *broker.Will // of the next CONNECT; nil: none
	take    func(*mqtt.Packet)  // gets each PUBLISH, and one of QoS 2 once
	conn    *conn               // nil: none

	exists     bool // the server has promised to keep the session
	lastID     uint16
	open       []*outgoing     // in the order of their first PUBLISH
	held       map[uint16]bool // ids of received messages without a PUBREL
	subscribed uint16          // id of the last SUBACK
}

type outgoing struct {
	mqtt.Packet
	released bool
}

const (
	// clientPatience is the time after which a client gives a server up.
	clientPatience = 3 * time.Second
	// keepAlive is the time after which a server notices a silent connection.
	keepAlive = 8 * time.Second
)

func (r *Run) newClient(id string, kept bool) *client {
	return &client{Run: r, id: id, version: virtual.Pick(r.random, mqtt.V311, mqtt.V5), kept: kept, held: map[uint16]bool{},
		take: func(*mqtt.Packet) {}}
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

func (c *client) note(format string, args ...any) {
	if c.s.Recording() {
		c.s.Record("client "+c.id, fmt.Sprintf(format, args...))
	}
}

func (c *client) online() bool {
	return c.conn != nil && c.conn.accepted && !c.conn.ended && !c.conn.server.Ended()
}

// connect tries servers until one accepts the client, unless it is online.
func (c *client) connect() {
	c.connecting++
	defer func() { c.connecting-- }()
	for end := c.s.Now() + 3*int64(virtual.Patience); !c.online() && !c.try(); c.s.Sleep(c.random.Duration(time.Millisecond, time.Second)) {
		if c.s.Now() > end {
			c.s.Abort(virtual.Stalled, "no server accepts %s", c.id)
		}
	}
}

// try makes one attempt to connect.
func (c *client) try() bool {
	c.cut(false)
	up := slices.DeleteFunc(slices.Clone(c.world.Nodes()), func(n *node.Node) bool { return c.servers[n] == nil || c.servers[n].Ended() })
	if len(up) == 0 {
		return false
	}
	x := &conn{server: c.servers[virtual.Pick(c.random, up...)], client: c, began: c.s.Now(), filters: map[string]*filter{}}
	x.state = broker.Conn{Peer: x, ClientID: c.id, Version: c.version, CleanStart: !c.kept || c.fresh}
	if c.kept {
		x.state.Expiry = broker.Forever
	}
	if c.version == mqtt.V5 {
		x.state.ReceiveMax = uint16(c.random.IntN(6))
	}
	c.conn = x
	if c.will != nil {
		x.state.Will = c.will()
	}
	c.note("connects to %s", x.server.name)
	x.write(x.connectPacket)
	c.s.Wait(2*clientPatience, func() bool { return x.accepted || x.ended || x.server.Ended() })
	if !x.accepted {
		c.cut(false)
		return false
	}
	c.note("is accepted, present %t", x.present)
	if c.exists && !c.fresh && !x.present {
		c.s.Abort(virtual.Lost, "the session of %s is gone", c.id)
	}
	c.exists, c.fresh = c.kept, false
	if !x.present {
		clear(c.held)
	}
	for _, o := range c.open {
		c.send(o)
	}
	return true
}

// cut ends the connection without a DISCONNECT. With silent, the server notices that only after the keep alive.
func (c *client) cut(silent bool) {
	x := c.conn
	c.conn = nil
	if x == nil {
		return
	}
	c.note("cuts its connection, silent %t", silent)
	if silent {
		x.silent = true
		c.s.After(keepAlive, func() { x.onLoop(x.end) })
	} else {
		x.write(x.end)
	}
}

// await waits for done, and connects again if the server fails. It reports whether the first connection was enough.
func (c *client) await(done func() bool) (once bool) {
	for once = true; ; once = false {
		c.connect()
		c.s.Wait(clientPatience, func() bool { return done() || !c.online() })
		if done() {
			return once
		}
		c.cut(c.random.Percent(50))
	}
}

func (c *client) nextID() uint16 {
	c.lastID = c.lastID%0xffff + 1
	return c.lastID
}

// publish begins to publish a message. The client has to be online for QoS 0.
func (c *client) publish(topic, payload string, qos uint8, retain bool) {
	o := &outgoing{Topic: []byte(topic), Payload: []byte(payload), QoS: qos, Retain: retain, ID: c.nextID()}
	c.note("publishes %s %s", topic, payload)
	if qos > 0 {
		c.open = append(c.open, o)
	}
	if c.online() {
		c.send(o)
	}
}

func (c *client) send(o *outgoing) {
	x := c.conn
	if o.released {
		x.write(func() { x.ackPacket(mqtt.PubRel, o.ID) })
	} else {
		x.write(func() { x.publishPacket(&o.Packet) })
	}
}

// flush waits until all messages are acknowledged.
func (c *client) flush() { c.await(func() bool { return len(c.open) == 0 }) }

// subscribe sends a SUBSCRIBE, and reports whether its SUBACK has come.
func (c *client) subscribe(qos uint8, filters ...string) bool {
	x, id := c.conn, c.nextID()
	c.note("subscribes to %v with QoS %d", filters, qos)
	x.write(func() { x.subscribePacket(id, qos, filters) })
	c.s.Wait(clientPatience, func() bool { return c.subscribed == id || !c.online() })
	return c.subscribed == id
}

// insist connects and subscribes until it succeeds.
func (c *client) insist(qos uint8, filters ...string) {
	for c.connect(); !c.subscribe(qos, filters...); c.connect() {
		c.cut(false)
	}
}

// stayOnline lets a subscriber connect again whenever its connection ends.
func (c *client) stayOnline() {
	for {
		c.connect()
		for !c.s.Wait(time.Hour, func() bool { return !c.online() && !c.paused }) {
		}
	}
}

func (c *client) handle(x *conn, packet []byte) {
	if c.conn != x {
		return
	}
	ack := func(t mqtt.Type, id uint16) { x.write(func() { x.ackPacket(t, id) }) }
	id := binary.BigEndian.Uint16(packet[2:])
	at := slices.IndexFunc(c.open, func(o *outgoing) bool { return o.ID == id })
	switch t := mqtt.Type(packet[0] >> 4); {
	case t == mqtt.SubAck:
		c.note("gets its SUBACK")
		c.subscribed = id
	case t == mqtt.PubAck && len(packet) > 4 && packet[4] >= 0x80: // the client tries again
		c.cut(false)
	case (t == mqtt.PubAck || t == mqtt.PubComp) && at >= 0:
		c.open = slices.Delete(c.open, at, at+1)
	case t == mqtt.PubRec && at >= 0:
		c.open[at].released = true
		ack(mqtt.PubRel, id)
	case t == mqtt.PubRel:
		delete(c.held, id)
		ack(mqtt.PubComp, id)
	case t == mqtt.Publish:
		var p mqtt.Packet
		if _, err := (&mqtt.Parser{Version: c.version}).Next(packet, &p); err != nil {
			c.s.Fail(virtual.Altered, "%s gets % x: %v", c.id, packet, err)
			return
		}
		c.note("gets %s %s, QoS %d, id %d, retain %t", p.Topic, p.Payload, p.QoS, p.ID, p.Retain)
		if p.QoS < 2 || !c.held[p.ID] {
			c.take(&p)
		}
		if p.QoS == 2 {
			c.held[p.ID] = true
		}
		if p.QoS > 0 {
			ack(answers[p.QoS], p.ID)
		}
	}
}
