package server

import (
	"bytes"
	"io"
	"net"
	"testing"

	"peregrine/jetstream"
)

// A message of QoS 0 allocates nothing on its way from one MQTT client to another, in either version.
func TestMQTTDeliveryAllocatesNothing(t *testing.T) {
	if raceEnabled {
		t.Skip("under the race detector pools forget at random")
	}
	s, _ := startServer(t, func(o *Options) {
		o.Debug, o.Trace = false, false
		o.JetStream, o.MQTT = &jetstream.Options{Dir: t.TempDir(), MaxMemory: -1, MaxStorage: -1}, &MQTTOptions{Host: "127.0.0.1", Port: -1}
	})
	for _, c := range []struct{ hello, publish string }{
		{"\x10\x0c\x00\x04MQTT\x04\x02\x00\x00\x00\x00" + "\x82\x08\x00\x01\x00\x03a/+\x00", "\x30\x07\x00\x03a/bhi"},
		{"\x10\x0d\x00\x04MQTT\x05\x02\x00\x00\x00\x00\x00" + "\x82\x09\x00\x01\x00\x00\x03b/+\x00",
			"\x30\x0f\x00\x03b/b\x07\x26\x00\x01k\x00\x01vhi"},
	} {
		conn, err := net.Dial("tcp", s.MQTTAddr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		exchange := func(in, out []byte) {
			_, _ = conn.Write(in)
			if _, err := io.ReadFull(conn, out); err != nil {
				t.Fatal(err)
			}
		}
		head := make([]byte, 2)
		for _, in := range []string{c.hello, ""} { // CONNACK and SUBACK
			exchange([]byte(in), head)
			exchange(nil, make([]byte, head[1]))
		}
		const batch = 2000
		in := bytes.Repeat([]byte(c.publish), batch)
		out := make([]byte, len(in))
		if n := testing.AllocsPerRun(20, func() { exchange(in, out) }); n > batch/20 || !bytes.Equal(in, out) {
			t.Errorf("%v allocations for %d messages, which begin with %q", n, batch, out[:len(c.publish)])
		}
	}
}
