package mqtt

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"peregrine/conformance/harness"
)

// Property ids.
const (
	pFormat, pExpiry, pContentType, pResponseTopic, pCorrelation, pSubscriptionID = 0x01, 0x02, 0x03, 0x08, 0x09, 0x0b
	pSessionExpiry, pAssignedID, pAuthMethod, pWillDelay, pRequestResponse        = 0x11, 0x12, 0x15, 0x18, 0x19
	pResponseInfo, pReason, pReceiveMax, pAliasMax, pAlias, pMaxQoS               = 0x1a, 0x1f, 0x21, 0x22, 0x23, 0x24
	pUser, pPacketMax                                                             = 0x26, 0x27
)

// propertySizes has the size of each integer property; 0 is a variable byte integer.
var propertySizes = map[int]int{
	0x01: 1, 0x02: 4, 0x0b: 0, 0x11: 4, 0x13: 2, 0x17: 1, 0x18: 4, 0x19: 1, 0x21: 2, 0x22: 2, 0x23: 2, 0x24: 1, 0x25: 1, 0x27: 4,
	0x28: 1, 0x29: 1, 0x2a: 1,
}

// props are pairs of an id and its value. The value of a user property is "name=value".
type props []any

// client speaks raw MQTT. In topics and payloads, "~" stands for a prefix that belongs to the test.
type client struct {
	t       *testing.T
	conn    net.Conn
	in      *bufio.Reader
	version byte
	prefix  string
	lastID  int
	connAck packet
	stage   *stage // nil: the client only encodes packets
	user    login  // without an id and a will
}

// packet is a packet from the server.
type packet struct {
	text    string // a summary, such as "CONNACK 00 present"
	id      int
	qos     int
	payload string
	props   props
}

// get returns the first value of a property, or nil.
func (p packet) get(id int) any {
	for i := 0; i < len(p.props); i += 2 {
		if p.props[i] == id {
			return p.props[i+1]
		}
	}
	return nil
}

func str(s string) []byte { return append(binary.BigEndian.AppendUint16(nil, uint16(len(s))), s...) }

func u16(n int) []byte { return binary.BigEndian.AppendUint16(nil, uint16(n)) }

// frame returns a packet with that first byte.
func frame(first byte, parts ...[]byte) []byte {
	var body []byte
	for _, p := range parts {
		body = append(body, p...)
	}
	return append(binary.AppendUvarint([]byte{first}, uint64(len(body))), body...)
}

func (c *client) own(s string) string {
	if c.prefix == "" {
		return s
	}
	return strings.ReplaceAll(s, "~", c.prefix)
}

func (c *client) shown(s string) string {
	if c.prefix == "" {
		return s
	}
	return strings.ReplaceAll(s, c.prefix, "~")
}

func (c *client) encode(ps props) []byte {
	if c.version != 5 {
		return nil
	}
	var b []byte
	for i := 0; i < len(ps); i += 2 {
		id := ps[i].(int)
		b = append(b, byte(id))
		switch v := ps[i+1].(type) {
		case int:
			if size := propertySizes[id]; size > 0 {
				b = append(b, binary.BigEndian.AppendUint32(nil, uint32(v))[4-size:]...)
			} else {
				b = binary.AppendUvarint(b, uint64(v))
			}
		case string:
			if id == pUser {
				var name string
				name, v, _ = strings.Cut(v, "=")
				b = append(b, str(name)...)
			}
			b = append(b, str(c.own(v))...)
		}
	}
	return append(binary.AppendUvarint(nil, uint64(len(b))), b...)
}

// send writes packets. An error shows in the next read.
func (c *client) send(packets ...[]byte) {
	var all []byte
	for _, p := range packets {
		all = append(all, p...)
	}
	_ = c.conn.SetWriteDeadline(time.Now().Add(harness.Patience))
	_, _ = c.conn.Write(all)
}

// login is the content of a CONNECT.
type login struct {
	id             string
	keep           bool // resume the session and keep it
	keepAlive      int
	user, password string
	will           *msg
	props          props
}

// msg is the content of a PUBLISH, or a will.
type msg struct {
	topic, payload string
	qos            int
	retain, dup    bool
	id             int
	props          props
}

func (c *client) connectPacket(l login) []byte {
	flags, id := byte(2), l.id
	if id != "" {
		id = c.prefix + id
	}
	if l.keep {
		flags = 0
		if (packet{props: l.props}).get(pSessionExpiry) == nil {
			l.props = append(props{pSessionExpiry, 3600}, l.props...)
		}
	}
	rest := append(c.encode(l.props), str(id)...)
	if w := l.will; w != nil {
		flags |= 4 | byte(w.qos)<<3
		if w.retain {
			flags |= 0x20
		}
		rest = append(append(append(rest, c.encode(w.props)...), str(c.own(w.topic))...), str(w.payload)...)
	}
	if l.user != "" {
		flags, rest = flags|0x80, append(rest, str(l.user)...)
	}
	if l.password != "" {
		flags, rest = flags|0x40, append(rest, str(l.password)...)
	}
	return frame(0x10, str("MQTT"), []byte{c.version, flags}, u16(l.keepAlive), rest)
}

func (c *client) publishPacket(m msg) []byte {
	first, id := 0x30|byte(m.qos)<<1, []byte(nil)
	if m.retain {
		first |= 1
	}
	if m.dup {
		first |= 8
	}
	if m.qos > 0 {
		id = u16(m.id)
	}
	return frame(first, str(c.own(m.topic)), id, c.encode(m.props), []byte(m.payload))
}

// subscribePacket takes pairs of a filter and its byte of options.
func (c *client) subscribePacket(id int, ps props, filters ...any) []byte {
	body := append(u16(id), c.encode(ps)...)
	for i := 0; i < len(filters); i += 2 {
		body = append(append(body, str(c.own(filters[i].(string)))...), byte(filters[i+1].(int)))
	}
	return frame(0x82, body)
}

func pubAck(id int) []byte  { return frame(0x40, u16(id)) }
func pubRec(id int) []byte  { return frame(0x50, u16(id)) }
func pubRel(id int) []byte  { return frame(0x62, u16(id)) }
func pubComp(id int) []byte { return frame(0x70, u16(id)) }

var pingReq = frame(0xc0)

// read returns the next packet. Its text is one of
//
//	CONNACK 00 present    PUBLISH topic q1 dup retain: payload    PUBACK 7    PUBREC 7 87
//	SUBACK 00 80          UNSUBACK 11    DISCONNECT 8e    PINGRESP    EOF
//
// An acknowledgement shows its code only if that is an error.
func (c *client) read() packet {
	_ = c.conn.SetReadDeadline(time.Now().Add(patience))
	first, err := c.in.ReadByte()
	var size uint64
	if err == nil {
		size, err = binary.ReadUvarint(c.in)
	}
	body := make([]byte, size)
	if err == nil {
		_, err = io.ReadFull(c.in, body)
	}
	if err != nil {
		return packet{text: harness.Ending(err)}
	}
	return c.decode(first, body)
}

// body reads the rest of a packet after its first byte.
func (c *client) body() []byte {
	body := make([]byte, harness.Value(binary.ReadUvarint(c.in)))
	harness.Value(io.ReadFull(c.in, body))
	return body
}

var names = [16]string{2: "CONNACK", 3: "PUBLISH", 4: "PUBACK", 5: "PUBREC", 6: "PUBREL", 7: "PUBCOMP", 9: "SUBACK", 11: "UNSUBACK",
	13: "PINGRESP", 14: "DISCONNECT"}

func (c *client) decode(first byte, body []byte) (p packet) {
	r := &fields{rest: body, v5: c.version == 5}
	p.text = names[first>>4]
	if flags := first & 15; (p.text != "PUBLISH" && flags != map[bool]byte{true: 2}[p.text == "PUBREL"]) || p.text == "" {
		return packet{text: fmt.Sprintf("invalid first byte %02x", first)}
	}
	switch p.text {
	case "CONNACK":
		flags := r.number(1)
		p.text += fmt.Sprintf(" %02x", r.number(1)) + map[int]string{0: "", 1: " present"}[flags] + strings.Repeat("!", flags>>1)
		p.props = r.props(c)
	case "PUBLISH":
		p.qos = int(first >> 1 & 3)
		p.text += fmt.Sprintf(" %s q%d", c.shown(r.text()), p.qos)
		if p.qos > 0 {
			if p.id = r.number(2); p.id == 0 {
				p.text += " without an id"
			}
		}
		p.text += map[byte]string{8: " dup"}[first&8] + map[byte]string{1: " retain"}[first&1]
		p.props = r.props(c)
		p.payload = string(r.rest)
		p.text += ": " + p.payload
	case "SUBACK", "UNSUBACK":
		p.id, p.props = r.number(2), r.props(c)
		for _, code := range r.rest {
			p.text += fmt.Sprintf(" %02x", code)
		}
	case "DISCONNECT":
		p.text += fmt.Sprintf(" %02x", r.number(1))
		p.props = r.props(c)
	case "PINGRESP":
	default:
		p.id = r.number(2)
		p.text += fmt.Sprintf(" %d", p.id)
		if len(r.rest) > 0 && r.rest[0] >= 0x80 {
			p.text += fmt.Sprintf(" %02x", r.rest[0])
		}
	}
	return p
}

// fields reads the body of a packet. It panics if the body is too short.
type fields struct {
	rest []byte
	v5   bool
}

func (r *fields) number(size int) (n int) {
	if size == 0 {
		v, used := binary.Uvarint(r.rest)
		r.rest = r.rest[used:]
		return int(v)
	}
	for _, b := range r.rest[:size] {
		n = n<<8 | int(b)
	}
	r.rest = r.rest[size:]
	return n
}

func (r *fields) text() string {
	n := r.number(2)
	s := string(r.rest[:n])
	r.rest = r.rest[n:]
	return s
}

func (r *fields) props(c *client) (ps props) {
	if !r.v5 || len(r.rest) == 0 {
		return nil
	}
	size := r.number(0)
	list := &fields{rest: r.rest[:size]}
	for r.rest = r.rest[size:]; len(list.rest) > 0; {
		id := list.number(1)
		if size, integer := propertySizes[id]; integer {
			ps = append(ps, id, list.number(size))
		} else if id == pUser {
			ps = append(ps, id, list.text()+"="+list.text())
		} else {
			ps = append(ps, id, c.shown(list.text()))
		}
	}
	return ps
}

// expect reads one packet for each text, and returns the last one.
func (c *client) expect(texts ...string) (p packet) {
	c.t.Helper()
	for _, want := range texts {
		if p = c.read(); p.text != want {
			c.t.Fatalf("got %.200q %v, want %.200q", p.text, p.props, want)
		}
	}
	return p
}

// expectAny reads as many packets as there are texts, in any order.
func (c *client) expectAny(texts ...string) map[string]packet {
	c.t.Helper()
	left, got := map[string]int{}, map[string]packet{}
	for _, text := range texts {
		left[text]++
	}
	for range texts {
		p := c.read()
		if left[p.text]--; left[p.text] < 0 {
			c.t.Fatalf("got %.200q, want each of %q", p.text, texts)
		}
		got[p.text] = p
	}
	return got
}

// receive expects messages and completes their deliveries. It returns the last one.
func (c *client) receive(texts ...string) (p packet) {
	c.t.Helper()
	open := 0
	for len(texts) > 0 || open > 0 {
		next := c.read()
		if open > 0 && strings.HasPrefix(next.text, "PUBREL") {
			c.send(pubComp(next.id))
			open--
			continue
		}
		if len(texts) == 0 || next.text != "PUBLISH "+texts[0] {
			c.t.Fatalf("got %.200q, want %.200q", next.text, texts)
		}
		switch p, texts = next, texts[1:]; p.qos {
		case 1:
			c.send(pubAck(p.id))
		case 2:
			c.send(pubRec(p.id))
			open++
		}
	}
	return p
}

// ping waits until the server has handled all earlier packets. Nothing else may arrive meanwhile.
func (c *client) ping() {
	c.t.Helper()
	c.send(pingReq)
	c.expect("PINGRESP")
}

// publish sends a message and completes its flow.
func (c *client) publish(m msg) {
	c.t.Helper()
	c.lastID = c.lastID%0xffff + 1
	m.id = c.lastID
	switch c.send(c.publishPacket(m)); m.qos {
	case 1:
		c.expect(fmt.Sprint("PUBACK ", m.id))
	case 2:
		c.expect(fmt.Sprint("PUBREC ", m.id))
		c.send(pubRel(m.id))
		c.expect(fmt.Sprint("PUBCOMP ", m.id))
	}
}

func (c *client) pub(topic string, qos int, payload string) {
	c.t.Helper()
	c.publish(msg{topic: topic, qos: qos, payload: payload})
}

// retain stores a retained message, and returns when the server has it.
func (c *client) retain(topic string, qos int, payload string) {
	c.t.Helper()
	c.publish(msg{topic: topic, qos: qos, payload: payload, retain: true})
	c.ping()
	c.awaitRetained(topic, payload)
}

// awaitRetained waits until a new subscription gets that payload, or nothing if the payload is empty. nats-server
// adds a retained message to its index some time after the acknowledgement.
func (c *client) awaitRetained(topic, payload string) {
	c.t.Helper()
	if c.stage.ours() || c.stage.mosquitto {
		return
	}
	probe := c.stage.connect(c.user)
	harness.Poll(c.t, "nats-server has the retained message of "+topic, func() bool {
		probe.sub(topic, 0).send(pingReq)
		got := ""
		for p := probe.read(); strings.HasPrefix(p.text, "PUBLISH"); p = probe.read() {
			got = p.payload
		}
		return got == payload
	})
	probe.disconnect()
}

// sub subscribes to a filter, and expects the QoS of the options.
func (c *client) sub(filter string, options int) *client {
	c.t.Helper()
	c.subscribe(fmt.Sprintf("SUBACK %02x", options&3), filter, options)
	return c
}

func (c *client) subscribe(want string, filters ...any) {
	c.t.Helper()
	c.send(c.subscribePacket(4711, nil, filters...))
	if p := c.expect(want); p.id != 4711 {
		c.t.Fatalf("SUBACK with id %d", p.id)
	}
}

// unsubscribe expects these codes in version 5.
func (c *client) unsubscribe(codes string, filters ...string) {
	c.t.Helper()
	body := append(u16(4712), c.encode(nil)...)
	for _, f := range filters {
		body = append(body, str(c.own(f))...)
	}
	c.send(frame(0xa2, body))
	if p := c.expect(c.by("UNSUBACK", "UNSUBACK "+codes)); p.id != 4712 {
		c.t.Fatalf("UNSUBACK with id %d", p.id)
	}
}

// by selects a text by the version.
func (c *client) by(v311, v5 string) string {
	if c.version == 5 {
		return v5
	}
	return v311
}

// disconnect says DISCONNECT and waits for the end of the connection.
func (c *client) disconnect() {
	c.t.Helper()
	c.send(frame(0xe0))
	c.expect("EOF")
}

// cut ends the connection without a DISCONNECT, and waits until the server has noticed.
func (c *client) cut() {
	_ = c.conn.(*net.TCPConn).CloseWrite()
	_ = c.conn.SetReadDeadline(time.Now().Add(patience))
	_, _ = io.Copy(io.Discard, c.conn)
	_ = c.conn.Close()
}
