package monitoring

import (
	"crypto/tls"
	"io"
	"testing"
	"time"

	"peregrine/conformance/harness"
)

// overflowMQTTSession lets the client "absent" of the user "a" subscribe and leave, and then publishes ten messages for it.
// It speaks MQTT 3.1.1 over TLS.
func overflowMQTTSession(t *testing.T, s *harness.Server) {
	address := s.Await(`Listening for MQTT clients on \w+://(\S+)$`)[1]
	field := func(text string) string { return "\x00" + string(rune(len(text))) + text }
	packet := func(kind byte, body string) []byte { return append([]byte{kind, byte(len(body))}, body...) }
	// exchange sends a packet, and reads an answer of that size.
	exchange := func(c *tls.Conn, packet []byte, size int) {
		_, err := c.Write(packet)
		harness.Must(t, err)
		_, err = io.ReadFull(c, make([]byte, size))
		harness.Must(t, err)
	}
	connect := func(id string) *tls.Conn {
		c, err := tls.Dial("tcp", address, &tls.Config{InsecureSkipVerify: true})
		harness.Must(t, err)
		t.Cleanup(func() { c.Close() })
		harness.Must(t, c.SetDeadline(time.Now().Add(harness.Patience)))
		exchange(c, packet(0x10, field("MQTT")+"\x04\xc0\x00\x00"+field(id)+field("a")+field("a")), 4) // CONNECT with a persistent session
		return c
	}
	absent := connect("absent")
	exchange(absent, packet(0x82, "\x00\x01"+field("sensor")+"\x01"), 5) // SUBSCRIBE with QoS 1
	exchange(absent, packet(0xe0, ""), 0)                                // DISCONNECT
	_, _ = io.Copy(io.Discard, absent)                                   // until the server has closed the connection
	publisher := connect("publisher")
	for range 10 {
		exchange(publisher, packet(0x32, field("sensor")+"\x00\x01"), 4) // PUBLISH with QoS 1
	}
}
