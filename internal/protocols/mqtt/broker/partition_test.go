package broker

import (
	"bytes"
	"slices"
	"testing"

	"peregrine/codec/mqtt"
	"peregrine/internal/protocols/mqtt/message"
)

// willHost is a server that can publish the wills of records.
type willHost struct{ *server }

func (willHost) WillMessage(w *Will, _ string) (message.Message, bool) {
	return message.Message{Subject: []byte(w.Subject), Header: []byte("NATS/1.0\r\n\r\n"), Payload: w.Payload}, true
}

// newCutOffServer returns a restarted server that has read the record of a retained will, and has had no answer from JetStream since.
// expiry is that of the will's session. With withToken, the partition begins after the will has got its lease.
func newCutOffServer(t *testing.T, expiry uint32, withToken bool) *server {
	t.Helper()
	s := newServer(t, true)
	s.settings.Replicated = true
	will := &Will{Subject: "status", Payload: []byte("offline"), Retain: true}
	s.do(func(b *Broker) {
		b.Connect(&Conn{Peer: new(notingPeer), ClientID: "device", Version: mqtt.V5, Expiry: expiry, Will: will})
	})
	s.exchange(0, nil)

	s.broker = New(willHost{s}, &s.settings)
	s.do((*Broker).Recover)
	s.exchange(0, nil)
	s.pass(openDelay) // the will becomes due

	writes := 0 // the first write of the will's record precedes the lease
	s.exchange(0, func(m message.Message) bool {
		if !bytes.Contains(m.Payload, []byte(`"will"`)) {
			return false
		}
		writes++
		return !withToken || writes > 1
	})
	for range 200 {
		s.pass(s.settings.Timeout / 10)
		s.requests = nil
		if s.broker.directory.failure != nil {
			return s
		}
	}
	t.Fatal("the broker has not noticed that JetStream does not answer")
	return nil
}

// Writes without a token could arrive after the partition, when the client has published a newer value on another server.
func TestWillIsStoredDuringAPartitionOnlyWithAFencingToken(t *testing.T) {
	for withToken, want := range map[bool][]string{false: {"status"}, true: {retainedPrefix + "status", "status"}} {
		s := newCutOffServer(t, 0, withToken)
		peer := new(notingPeer)
		s.do(func(b *Broker) { b.Connect(&Conn{Peer: peer, ClientID: "device", Version: mqtt.V5}) })
		peer.expect(t, "accept")

		var subjects []string
		for _, m := range s.requests {
			if string(m.Payload) == "offline" {
				subjects = append(subjects, string(m.Subject))
			}
		}
		if !slices.Equal(subjects, want) {
			t.Errorf("with token %v: the will is sent to %q, want %q", withToken, subjects, want)
		}
	}
}

func TestWillWithoutAFencingTokenOutlastsARefusedConnect(t *testing.T) {
	t.Run("new persistent session", func(t *testing.T) { refuseAndExpectWill(t, newCutOffServer(t, 0, false), Forever) })
	t.Run("stored session", func(t *testing.T) { refuseAndExpectWill(t, newCutOffServer(t, Forever, false), 0) })
}

// refuseAndExpectWill sends a CONNECT that needs JetStream, ends the partition, and checks that the former will is retained.
func refuseAndExpectWill(t *testing.T, s *server, expiry uint32) {
	t.Helper()
	peer := new(notingPeer)
	c := &Conn{Peer: peer, ClientID: "device", Version: mqtt.V5, Expiry: expiry}
	s.do(func(b *Broker) { b.Connect(c) })
	for range 30 {
		s.pass(s.settings.Timeout / 10)
		s.requests = nil
	}
	peer.expect(t, "close")
	s.do(func(b *Broker) { b.Gone(c, Disconnect{}) })

	for range 30 {
		s.pass(s.settings.Timeout / 10)
		s.exchange(0, nil)
	}
	retained := s.js.streams[retainedStream]
	if retained.lastOf([]byte(retainedPrefix+"status")) == 0 {
		t.Fatal("the will is not retained after the partition")
	}
}
