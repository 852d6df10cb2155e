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
func newCutOffServer(t *testing.T) *server {
	t.Helper()
	s := newServer(t, true)
	s.settings.Replicated = true
	will := &Will{Subject: "status", Payload: []byte("offline"), Retain: true}
	s.do(func(b *Broker) {
		b.Connect(&Conn{Peer: new(notingPeer), ClientID: "device", Version: mqtt.V5, Will: will})
	})
	s.exchange(0, nil)

	s.broker = New(willHost{s}, &s.settings)
	s.do((*Broker).Recover)
	s.exchange(0, func(m message.Message) bool { return bytes.Contains(m.Payload, []byte(`"will"`)) })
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

// The writes could arrive after the partition, when the client has published a newer value on another server.
func TestWillWithoutAFencingTokenIsNotStoredDuringAPartition(t *testing.T) {
	s := newCutOffServer(t)
	peer := new(notingPeer)
	s.do(func(b *Broker) { b.Connect(&Conn{Peer: peer, ClientID: "device", Version: mqtt.V5}) })
	peer.expect(t, "accept")

	var subjects []string
	for _, m := range s.requests {
		if string(m.Payload) == "offline" {
			subjects = append(subjects, string(m.Subject))
		}
	}
	if !slices.Equal(subjects, []string{"status"}) {
		t.Fatalf("the will is sent to %q, want only the live message", subjects)
	}
}

func TestWillWithoutAFencingTokenOutlastsARefusedConnect(t *testing.T) {
	s := newCutOffServer(t)
	peer := new(notingPeer)
	c := &Conn{Peer: peer, ClientID: "device", Version: mqtt.V5, Expiry: Forever}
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
