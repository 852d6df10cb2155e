package mqtt

import (
	"slices"
	"time"

	"peregrine/codec/mqtt"
	"peregrine/internal/protocols/mqtt/broker"
	"peregrine/internal/protocols/mqtt/message"
	"peregrine/internal/protocols/mqtt/topic"
	"peregrine/internal/testworld/sim/node"
)

// conn is a connection. Its client calls the methods that end in "Packet" through write. It implements broker.Peer.
type conn struct {
	server *server
	client *client
	state  broker.Conn
	began  int64

	// The server's side.
	unread     []func()
	tasks      []func() // of the connection's loop
	scheduled  bool
	held       bool
	connected  bool
	closed     bool
	revoked    bool
	received   broker.IDSet
	filters    map[string]*filter
	encoder    message.Encoder
	notes      map[[2]string]uint64 // nil: the broker does not watch
	mark       uint64
	inbound    int64 // time at which the last packet reaches the server
	outbound   int64 // likewise for the client
	silent     bool  // no packet arrives any more, in either direction
	onRevoke   func()
	unrecorded bool   // the session may have no stored record
	token      string // its fencing token

	// The client's side.
	accepted, present, ended bool
}

type filter struct {
	qos  uint8
	stop func()
}

// travel runs arrive after the latency of the network, and after all earlier arrivals in the direction of last.
func (c *conn) travel(last *int64, arrive func()) {
	r := c.server.run
	*last = max(*last, r.s.Now()+int64(r.random.Duration(10*time.Microsecond, time.Millisecond)))
	r.s.At(*last, func() {
		if !c.silent {
			arrive()
		}
	})
}

// write sends a packet to the server.
func (c *conn) write(handle func()) {
	c.travel(&c.inbound, func() {
		c.unread = append(c.unread, handle)
		c.onLoop(nil)
	})
}

// onLoop lets the connection's loop run f, which may be nil, and read.
func (c *conn) onLoop(f func()) {
	if f != nil {
		c.tasks = append(c.tasks, f)
	}
	if !c.scheduled {
		c.scheduled = true
		c.server.After(0, c.turn)
	}
}

func (c *conn) turn() {
	s := c.server
	tasks := c.tasks
	c.scheduled = false
	c.tasks = nil
	for _, f := range tasks {
		f()
	}
	if deadline := s.broker.ReadDeadline(); len(c.unread) > 0 && c.connected && !c.held && deadline != 0 && s.now() > deadline {
		c.held = true
		s.post(func() { s.broker.AwaitReading(func() { c.onLoop(func() { c.held = false }) }) })
	}
	for len(c.unread) > 0 && !c.held && !c.closed {
		handle := c.unread[0]
		c.unread = c.unread[1:]
		handle()
	}
}

func (c *conn) connectPacket() {
	c.held = true
	c.server.post(func() { c.server.broker.Connect(&c.state) })
}

func (c *conn) Accept(r broker.Resumed) {
	c.onLoop(func() {
		if c.closed {
			return
		}
		c.connected = true
		c.held = false
		c.received = r.Received
		c.unrecorded = r.Unrecorded && c.mayLackRecord()
		c.token = r.FencingToken
		c.travel(&c.outbound, func() { c.accepted, c.present = true, r.Present })
		for _, sub := range r.Subscriptions {
			c.addFilter(sub)
		}
		c.server.post(func() { c.server.broker.Ready(&c.state, nil) })
	})
}

// mayLackRecord reports whether the server has a reason to accept the connection before its will is stored. The checks of wills leave
// out such a connection, so the broker's own report is not enough.
func (c *conn) mayLackRecord() bool {
	run := c.client.Run
	return run.replicas == 1 || run.troubled(c.began, run.s.Now())
}

func (c *conn) Close(mqtt.Code, string) { c.onLoop(c.end) }

// end closes the server's side.
func (c *conn) end() {
	if c.closed {
		return
	}
	c.closed = true
	c.travel(&c.outbound, func() { c.ended = true })
	for _, text := range sortedKeys(c.filters) {
		c.filters[text].stop()
	}
	d := (broker.Disconnect{Will: c.connected && !c.revoked, Expiry: c.state.Expiry})
	if c.held || c.connected {
		c.server.post(func() { c.server.broker.Gone(&c.state, d) })
	}
}

func (c *conn) disconnectPacket() {
	c.revoked = true
	if c.onRevoke != nil {
		c.onRevoke()
	}
	c.end()
}

func (c *conn) addFilter(sub broker.Subscription) {
	if f := c.filters[sub.Filter]; f != nil {
		f.qos = sub.QoS
		return
	}
	parsed, _ := topic.ParseFilter(sub.Filter)
	f := &filter{qos: sub.QoS}
	c.filters[sub.Filter], f.stop = f, c.server.Subscribe(parsed.Subject, func(m node.Message) {
		if c.server.broker.Late([]byte(m.To), m.Header, c.server.now()) {
			return
		}
		if c.notes != nil && message.Retain(m.Header) {
			c.notes[[2]string{sub.Filter, m.To}] = c.mark + 1
		}
		if min(f.qos, message.QoS(m.Header)) == 0 {
			c.SendMessage(c.encoder.Head(messageOf(m), &message.Delivery{Version: c.state.Version}), m.Payload)
		}
	})
}

func (c *conn) subscribePacket(id uint16, qos uint8, filters []string) {
	j := &broker.Job{Conn: &c.state, Answer: mqtt.SubAck, ID: id, Codes: make([]mqtt.Code, len(filters))}
	var changes []broker.Change
	for _, text := range filters {
		sub := broker.Subscription{Filter: text, QoS: qos}
		c.addFilter(sub)
		changes = append(changes, broker.Change{Subscription: sub, SendRetained: true})
	}
	c.server.post(func() { c.server.broker.Subscribe(j, changes) })
}

var answers = [...]mqtt.Type{0, mqtt.PubAck, mqtt.PubRec}

func (c *conn) publishPacket(p *mqtt.Packet) {
	if p.QoS == 2 && c.received.Has(p.ID) {
		c.server.post(func() { c.server.broker.Answer(&broker.Job{Conn: &c.state, Answer: mqtt.PubRec, ID: p.ID}) })
		return
	}
	if p.QoS == 2 {
		c.received.Add(p.ID)
	}
	c.publish(p, answers[p.QoS])
}

func (c *conn) publish(p *mqtt.Packet, answer mqtt.Type) {
	s := c.server
	kept := ""
	if p.QoS > 0 {
		kept = s.broker.KeptMark()
	}
	j := &broker.Job{Conn: &c.state, Answer: answer, ID: p.ID, Message: s.compose(p, kept), QoS: p.QoS, Retains: p.Retain}
	if c.state.NeedsFencing(j.Message.Subject, p.Retain) {
		j.Message.Header = message.WithFencingToken(j.Message.Header, c.token)
	}
	if p.Retain {
		s.retaining++
		s.post(func() { s.broker.Retain(j) })
	}
	s.publishing = true
	s.Deliver(nodeMessage(&j.Message))
	s.publishing = false
	if p.QoS > 0 {
		s.post(func() { s.broker.Publish(j) })
	} else if p.Retain {
		s.post(func() { s.broker.Answer(j) })
	}
}

// ackPacket takes a PUBACK, PUBREC, PUBREL or PUBCOMP.
func (c *conn) ackPacket(t mqtt.Type, id uint16) {
	b := c.server.broker
	if t == mqtt.PubRel {
		c.received.Remove(id)
		c.server.post(func() { b.Release(&broker.Job{Conn: &c.state, Answer: mqtt.PubComp, ID: id}) })
	} else {
		c.server.post(func() { b.Acknowledge(&c.state, t, id, mqtt.Success) })
	}
}

func (c *conn) PublishWill() {
	c.onLoop(func() {
		w := c.state.Will
		c.server.run.onWill(w, c.server)
		c.publish(&mqtt.Packet{Topic: []byte(w.Subject), Payload: w.Payload, QoS: w.QoS, Retain: w.Retain}, 0)
		c.server.post(func() { c.server.broker.WillPublished(&c.state) })
	})
}

func (c *conn) Send(packet []byte) { c.SendMessage(packet, nil) }

func (c *conn) SendMessage(head, payload []byte) {
	packet := slices.Concat(head, payload)
	if !c.closed {
		c.travel(&c.outbound, func() { c.client.handle(c, packet) })
	}
}

func (c *conn) Backlog() int { return 0 }

func (c *conn) WatchRetained() uint64 {
	c.mark++
	if c.notes == nil {
		c.notes = map[[2]string]uint64{}
	}
	return c.mark
}

func (c *conn) Superseded(filter string, subject []byte, mark uint64) bool {
	return c.notes[[2]string{filter, string(subject)}] > mark
}

func (c *conn) EndWatch() { c.notes = nil }
