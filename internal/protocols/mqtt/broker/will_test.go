package broker

import (
	"slices"
	"testing"

	"peregrine/codec/mqtt"
)

// bareHost is enough for a broker without streams.
type bareHost struct{ Host }

func (bareHost) Random() uint64 { return 7 }

// notingPeer lists the calls that it gets.
type notingPeer struct {
	Peer
	calls []string
}

func (p *notingPeer) Accept(Resumed)          { p.calls = append(p.calls, "accept") }
func (p *notingPeer) Close(mqtt.Code, string) { p.calls = append(p.calls, "close") }
func (p *notingPeer) PublishWill()            { p.calls = append(p.calls, "will") }

func (p *notingPeer) expect(t *testing.T, want ...string) {
	t.Helper()
	if !slices.Equal(p.calls, want) {
		t.Fatalf("the calls are %q, want %q", p.calls, want)
	}
}

func TestNextConnectionWaitsForTheWill(t *testing.T) {
	settings, peer := &Settings{Streamless: true}, new(notingPeer)
	b := New(bareHost{}, settings)
	b.Begin(Time{Nanos: 1}, settings)
	former := &Conn{Peer: peer, ClientID: "device", Version: mqtt.V5, Will: new(Will)}
	b.Connect(former)
	b.Connect(&Conn{Peer: peer, ClientID: "device", Version: mqtt.V5})
	b.Gone(former, Disconnect{Will: true})
	peer.expect(t, "accept", "close", "will")
	b.WillPublished(former)
	peer.expect(t, "accept", "close", "will", "accept")
}

// The client may give up while its CONNECT waits, and connect to a server that has JetStream. Neither its former will nor that of the
// abandoned CONNECT may follow. A client that is still there is served at its next attempt.
func TestConnectThatWaitsInVainForJetStreamCausesNoWill(t *testing.T) {
	for name, wills := range map[string]struct{ former, next *Will }{"former will": {former: new(Will)}, "next will": {next: new(Will)}} {
		t.Run(name, func(t *testing.T) {
			s := newServer(t, true)
			s.settings.Replicated = true
			connect := func(will *Will) (*Conn, *notingPeer) {
				peer := new(notingPeer)
				c := &Conn{Peer: peer, ClientID: "device", Version: mqtt.V5, Will: will}
				s.do(func(b *Broker) { b.Connect(c) })
				return c, peer
			}
			former, formerPeer := connect(wills.former)
			s.exchange(0, nil) // JetStream gets no further request
			s.do(func(b *Broker) { b.Gone(former, Disconnect{Will: true}) })
			_, abandoned := connect(wills.next)
			for range 12 {
				s.pass(s.settings.Timeout / 10)
			}
			formerPeer.expect(t, "accept")
			abandoned.expect(t, "close")

			_, repeated := connect(wills.next)
			if wills.former != nil {
				formerPeer.expect(t, "accept", "will")
				s.do(func(b *Broker) { b.WillPublished(former) })
			}
			repeated.expect(t, "accept")
		})
	}
}
