package mqtt

import (
	"crypto/rand"
	"time"

	"peregrine/codec/mqtt"
	"peregrine/internal/auth/oidc"
	"peregrine/internal/protocols/mqtt/broker"
)

// Limits of a connection.
const (
	clientIDMax = 4096
	// connectMax bounds a CONNECT, in bytes. It has room for all five strings of version 3.1.1 at their longest.
	connectMax = 384 << 10
	// publishRoom is what a packet of version 3.1.1 may have beyond max_payload: a fixed header, a topic and a packet id.
	publishRoom = 5 + 2 + 0xffff + 2
	// headerRoom is the header block that each message gets. It counts towards max_payload.
	headerRoom = len("NATS/1.0\r\nNmqtt-Pub:0\r\n\r\n")
	receiveMax = 1024 // messages of QoS 2 without a PUBREL, for version 5
	aliasMax   = 128
)

// sizeMax returns the limit for the next packet, in bytes; 0 is none.
func (c *Conn) sizeMax() int {
	switch payload := c.limits.Payload; {
	case c.stage == awaitingConnect && payload > 0:
		return min(payload, connectMax)
	case c.stage == awaitingConnect:
		return connectMax
	case payload < 0:
		return 0
	case c.version == mqtt.V5:
		return max(payload-headerRoom, 128)
	default:
		return payload + publishRoom
	}
}

func (c *Conn) onConnect(p *mqtt.Packet) {
	in := &p.Login
	c.version = c.parser.Version
	c.clientID = string(in.ClientID)
	c.stage = loggingIn
	c.v31, c.bridge = in.V31, in.Bridge
	c.keepAlive = time.Duration(in.KeepAlive) * time.Second
	if c.version == mqtt.V311 && !in.CleanStart {
		c.expiry = broker.Forever
	}
	switch enhanced := c.readProperties(p.Properties); {
	case len(c.clientID) > clientIDMax:
		c.clientID = ""
		c.violation(mqtt.ClientIDNotValid, "client id is longer than 4096 bytes")
	case c.clientID == "" && in.V31:
		c.violation(mqtt.ClientIDNotValid, "MQTT 3.1 needs a client id")
	case c.clientID == "" && c.version == mqtt.V311 && !in.CleanStart:
		c.violation(mqtt.ClientIDNotValid, "when client ID is empty, clean session flag must be set to 1")
	case enhanced == mqtt.AuthenticationMethod:
		c.violation(mqtt.BadAuthenticationMethod, "enhanced authentication is not supported")
	case enhanced == mqtt.AuthenticationData:
		c.violation(mqtt.ProtocolError, "authentication data without an authentication method")
	case in.WillTopic != nil:
		c.readWill(in)
	}
	if c.closing {
		return
	}
	if c.assignedID = c.clientID == ""; c.assignedID {
		c.clientID = rand.Text()[:22] // nobody can guess it and take the session
	}
	c.brokerConn.CleanStart = in.CleanStart
	c.brokerConn.AssignedID = c.assignedID
	c.session.Login(string(in.User), string(in.Password))
}

// readProperties takes the properties of a CONNECT. It returns the one that asks for enhanced authentication, or 0.
func (c *Conn) readProperties(all mqtt.Properties) (enhanced mqtt.PropertyID) {
	for p, ok := all.Next(); ok; p, ok = all.Next() {
		switch p.ID {
		case mqtt.SessionExpiry:
			c.expiry = p.Number
		case mqtt.ReceiveMaximum:
			c.brokerConn.ReceiveMax = uint16(p.Number)
		case mqtt.MaximumPacketSize:
			c.packetMax = p.Number
		case mqtt.RequestResponseInformation:
			c.wantsInbox = p.Number == 1
		case mqtt.AuthenticationMethod, mqtt.AuthenticationData:
			if enhanced != mqtt.AuthenticationMethod {
				enhanced = p.ID
			}
		}
	}
	return enhanced
}

// LoggedIn continues the CONNECT after the login. The connection is not read until the broker has answered.
func (c *Conn) LoggedIn() {
	if c.closing || c.stage != loggingIn {
		return
	}
	conn := &c.brokerConn
	conn.Peer = (*peer)(c)
	conn.ClientID = c.clientID
	conn.Rules = c.client.Rules()
	conn.ReceivedAt = c.loop().Now()
	conn.Version = c.version
	conn.PacketMax = c.packetMax
	conn.Expiry = c.sessionExpiry()
	conn.RejectQoS2 = c.limits.RejectQoS2
	conn.DowngradeQoS2 = c.limits.DowngradeQoS2
	if who := c.client.Who; who != nil {
		conn.Identity = oidc.IssuerURL(who) + " " + who.Label
		if who.ByService && who.NameTag == "" { // the label is only what the client has sent, and may be the same for all
			conn.Identity = who.Key
		}
		if who.Configured != nil {
			conn.User = who.Configured.ID()
		}
	}
	if conn.Will != nil {
		conn.WillDenied = !c.mayStoreWill()
		if conn.User != "" && !c.client.Who.ByService && c.service.User(c.client.Account, conn.User) != nil {
			conn.Will.User = conn.User // the configuration gives its rights
		}
	}
	c.stage, c.runner = awaitingSession, c.service.runner(c.client.Account)
	c.client.Hold()
	c.runner.run(func(b *broker.Broker) { b.Connect(conn) })
}

// sessionExpiry returns the expiry interval that the server grants.
func (c *Conn) sessionExpiry() uint32 {
	if c.limits.Streamless {
		return 0
	}
	return c.expiry
}

// accepted sends the CONNACK, and makes the subscriptions of the session.
func (c *Conn) accepted(r broker.Resumed) {
	if c.closing {
		return
	}
	c.stage, c.received, c.fencingToken, c.limits = connected, r.Received, r.FencingToken, c.session.Limits()
	c.keys = r.Keys
	c.send(mqtt.AppendConnAck(c.scratch().out, c.version, r.Present && !c.v31, mqtt.Success, c.connAckProperties()))
	if c.closing {
		return
	}
	if r.Unrecorded {
		c.client.Debugf("The will is only in memory so far")
	}
	for _, filter := range r.Scanning {
		c.recent.follow(filter)
	}
	for _, sub := range r.Subscriptions {
		c.subscribeOrSuspend(sub)
	}
	denied := c.suspendedFilters()
	c.runner.run(func(b *broker.Broker) { b.Ready(&c.brokerConn, denied) })
	c.greetStatus()
	if r.Unpublished {
		c.resumePublishes()
	}
	c.client.Release()
	c.lastPacket = c.loop().Now()
	c.paidAt = c.lastPacket + int64(c.session.Pause())
	if c.keepAlive > 0 && !c.closing {
		c.watchKeepAlive()
	}
}

func (c *Conn) connAckProperties() (ps mqtt.Properties) {
	if c.version != mqtt.V5 {
		return nil
	}
	add := func(p mqtt.Property) {
		if longer := ps.Append(p); c.packetMax == 0 || int64(len(longer)+packetRoom) <= int64(c.packetMax) {
			ps = longer
		}
	}
	if c.assignedID {
		add(mqtt.Property{ID: mqtt.AssignedClientID, Value: []byte(c.clientID)})
	}
	if c.limits.RejectQoS2 {
		add(mqtt.Property{ID: mqtt.MaximumQoS, Number: 1})
	}
	if c.limits.Streamless {
		add(mqtt.Property{ID: mqtt.SessionExpiry})
		add(mqtt.Property{ID: mqtt.RetainAvailable})
	}
	add(mqtt.Property{ID: mqtt.ReceiveMaximum, Number: receiveMax})
	if size := c.sizeMax(); size > 0 {
		add(mqtt.Property{ID: mqtt.MaximumPacketSize, Number: uint32(size)})
	}
	add(mqtt.Property{ID: mqtt.TopicAliasMaximum, Number: aliasMax})
	if c.wantsInbox {
		add(mqtt.Property{ID: mqtt.ResponseInformation, Value: []byte("_INBOX/" + rand.Text())})
	}
	return ps
}

// flapDelay is how long a connection is held that has tried to take a client id too soon after another one.
const flapDelay = time.Second

// displaced closes the connection for the broker.
func (c *Conn) displaced(code mqtt.Code, reason string) {
	switch {
	case c.closing:
	case code == mqtt.ConnectionRateExceeded:
		c.client.Warnf("%s", reason)
		c.loop().AfterFunc(&c.timer, flapDelay, func() { c.close(code, reason) })
	case code == mqtt.SessionTakenOver:
		c.client.Warnf("Closing: %s", reason)
		yield(c, reason)
	default:
		c.violation(code, reason)
	}
}

func (c *Conn) onDisconnect(p *mqtt.Packet) {
	if expiry, ok := p.Properties.Get(mqtt.SessionExpiry); ok {
		if c.expiry == 0 && expiry.Number != 0 {
			c.violation(mqtt.ProtocolError, "DISCONNECT sets a session expiry interval, but CONNECT had none")
			return
		}
		c.expiry = expiry.Number
	}
	c.revoked = p.Code == mqtt.Success
	c.close(mqtt.Success, "")
}
