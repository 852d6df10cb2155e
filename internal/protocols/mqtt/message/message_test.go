package message

import (
	"bytes"
	"testing"

	"peregrine/codec"
	"peregrine/codec/mqtt"
)

func clock() int64 { return 1_000_000 }

// received returns the packet that a client of version 5 gets for m, or nil. The packet has to be well formed.
func received(t *testing.T, m *Message) *mqtt.Packet {
	t.Helper()
	head := (&Encoder{Clock: clock}).Head(m, &Delivery{Version: mqtt.V5})
	if head == nil {
		return nil
	}
	p := new(mqtt.Packet)
	if size, err := (&mqtt.Parser{Version: mqtt.V5}).Next(append(head, m.Payload...), p); err != nil || size != len(head)+len(m.Payload) {
		t.Fatalf("header %q becomes % x: %v", m.Header, head, err)
	}
	return p
}

// FuzzProperties checks I1 and I2, also for a message that was retained.
func FuzzProperties(f *testing.F) {
	for _, name := range []string{"a", "", "Nats-Rollup", "nATS-x", "Nmqtt-Pub", "a:b", "a\r\nNats-Msg-Id", "é", "Nmqtt-Property"} {
		for _, value := range []string{"v", "", " v", "v\t", "a=%zz+", "1\r\nNats-TTL: 1", "\r"} {
			f.Add([]byte(name), []byte(value))
		}
	}
	f.Fuzz(func(t *testing.T, name, value []byte) {
		if !mqtt.ValidText(name) || !mqtt.ValidText(value) {
			return
		}
		ps := mqtt.Properties(nil).Append(mqtt.Property{ID: mqtt.MessageExpiry, Number: 5}).
			Append(mqtt.Property{ID: mqtt.UserProperty, Name: name, Value: value}).Append(mqtt.Property{ID: mqtt.ContentType, Value: value}).
			Append(mqtt.Property{ID: mqtt.CorrelationData, Value: name}).Append(mqtt.Property{ID: mqtt.UserProperty, Name: value, Value: name})
		m := Message{Subject: []byte("a"), Payload: []byte("m"), Header: AppendHeader(nil, &mqtt.Packet{QoS: 2, Properties: ps}, "", clock)}
		if codec.HeaderCheck(m.Header) != nil || bytes.Contains(bytes.ToLower(m.Header), []byte("\nnats-")) || QoS(m.Header) != 2 ||
			Retain(m.Header) {
			t.Fatalf("header %q", m.Header)
		}
		r, ok := ParseRetained(m.Subject, (&Retained{Message: m, QoS: 2}).AppendHeader(nil), m.Payload)
		if !ok || r.QoS != 2 || !bytes.Equal(received(t, &m).Properties, ps) || !bytes.Equal(received(t, &r.Message).Properties, ps) {
			t.Fatalf("%q and %q do not survive in %q", name, value, m.Header)
		}
	})
}

// FuzzHeaders checks that no message of a NATS client becomes a malformed packet.
func FuzzHeaders(f *testing.F) {
	for _, lines := range []string{"Nmqtt-Format: 7\r\nNmqtt-Format: 1", "a: \xff", "Nmqtt-Expires: 9223372036854775807",
		"Nmqtt-Property: %00=", "Nmqtt-RFlags: -1"} {
		f.Add([]byte("a"), []byte("b+"), []byte("NATS/1.0\r\n"+lines+"\r\n\r\n"))
	}
	f.Fuzz(func(t *testing.T, subject, reply, header []byte) {
		received(t, &Message{Subject: subject, Reply: reply, Header: header})
		if r, ok := ParseRetained(subject, header, reply); ok {
			received(t, &r.Message)
		}
		if QoS(header) > 2 || len(Stamped(header, 1)) > 2*len(header)+2 {
			t.Fatal("the QoS or the stamped payload is out of range")
		}
	})
}

func TestFormsOfNATSServer(t *testing.T) {
	header := AppendHeader(nil, &mqtt.Packet{QoS: 1}, "", clock)
	r := Retained{Subject: []byte("q2.x"), Header: header, Payload: []byte("m"), QoS: 2, Origin: "XFAhgJ51"}
	if string(header) != "NATS/1.0\r\nNmqtt-Pub:1\r\n\r\n" ||
		string(r.AppendHeader(nil)) != "NATS/1.0\r\nNmqtt-RTopic: q2/x\r\nNmqtt-RFlags: 5\r\nNmqtt-ROrigin: XFAhgJ51\r\n\r\n" {
		t.Errorf("headers %q and %q", header, r.AppendHeader(nil))
	}
	if got, ok := ParseRetained(r.Subject, []byte("NATS/1.0\r\nNmqtt-RFlags : 3 \r\nNmqtt-RSource:u\r\n\r\n"), r.Payload); !ok ||
		got.QoS != 1 || got.User != "u" {
		t.Errorf("got %+v", got)
	}
}

func TestExpiry(t *testing.T) {
	m := &Message{Subject: []byte("a"), Header: AppendHeader(nil,
		&mqtt.Packet{Properties: mqtt.Properties(nil).Append(mqtt.Property{ID: mqtt.MessageExpiry, Number: 2})}, "", clock)}
	late := &Encoder{Clock: func() int64 { return clock() + 2000 }}
	if late.Head(m, &Delivery{Version: mqtt.V311}) != nil || late.Head(m, &Delivery{Version: mqtt.V5, QoS: 1, ID: 1, Dup: true}) == nil {
		t.Error("an expired message is sent, or its repetition is not")
	}
}

func TestExpiryOfZeroIsNone(t *testing.T) {
	header := AppendHeader(nil, &mqtt.Packet{Properties: mqtt.Properties(nil).Append(mqtt.Property{ID: mqtt.MessageExpiry})}, "", clock)
	if got := Expires(header); got != 0 {
		t.Errorf("the message expires at %d, want never", got)
	}
}
