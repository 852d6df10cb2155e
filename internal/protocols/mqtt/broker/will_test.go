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

// The limit for takeovers must not refuse a client that closes its socket before each reconnect.
func TestReconnectAfterACloseIsNoTakeover(t *testing.T) {
	settings, peer := &Settings{Streamless: true}, new(notingPeer)
	b := New(bareHost{}, settings)
	b.Begin(Time{Nanos: 1}, settings)
	former := &Conn{Peer: peer, ClientID: "device", Version: mqtt.V5}
	b.Connect(former)
	for range 2 {
		next := &Conn{Peer: peer, ClientID: "device", Version: mqtt.V5}
		b.Leaving(former)
		b.Connect(next)
		b.Gone(former, Disconnect{})
		former = next
	}
	peer.expect(t, "accept", "accept", "accept")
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

type socketPeer struct{ notingPeer }

func (p *socketPeer) CheckSocket() { p.calls = append(p.calls, "check") }

// A CONNECT waits through a short partition, during which its client id is used on another server.
func TestOnlyAnOpenSocketTakesOverFromALaterConnection(t *testing.T) {
	for want, closed := range map[string]bool{"close": true, "accept": false} {
		t.Run(want, func(t *testing.T) {
			s := newServer(t, true)
			s.settings.Replicated = true
			first := new(socketPeer)
			s.do(func(b *Broker) { b.Connect(&Conn{Peer: first, ClientID: "other", Version: mqtt.V5}) })
			s.exchange(0, nil)
			first.expect(t, "accept")

			peer := new(socketPeer)
			c := &Conn{Peer: peer, ClientID: "device", Version: mqtt.V5, Will: new(Will)}
			s.do(func(b *Broker) { b.Connect(c) })
			s.pass(abandonTime / 8)
			s.do(func(b *Broker) { b.noteRemoteConnect(b.session(c.ClientID)) })
			s.exchange(0, nil)
			peer.expect(t, "check")

			s.do(func(b *Broker) { b.SocketChecked(c, closed) })
			s.exchange(0, nil)
			peer.expect(t, "check", want)
		})
	}
}

// The broker takes no event while an earlier CONNECT waits for JetStream.
func TestAgeOfAConnectIncludesItsTimeInTheQueue(t *testing.T) {
	s := newServer(t, true)
	s.do(func(b *Broker) { b.Connect(&Conn{Peer: new(notingPeer), ClientID: "other", Version: mqtt.V5}) })
	s.exchange(0, nil)

	peer := new(notingPeer)
	c := &Conn{Peer: peer, ClientID: "device", Version: mqtt.V5, Will: new(Will), ReceivedAt: s.now.Nanos}
	for range 21 {
		s.pass(abandonTime / 20)
		s.exchange(0, nil)
	}
	s.do(func(b *Broker) {
		b.session(c.ClientID).exists = true
		b.noteRemoteConnect(b.session(c.ClientID))
		b.Connect(c)
	})
	s.exchange(0, nil)
	peer.expect(t, "close")
}

// A CONNECT that fails resumes no session, so it must not cancel a delayed will.
func TestFailedConnectKeepsTheDelayedWill(t *testing.T) {
	s := newServer(t, false)
	connect := func(will *Will) (*Conn, *notingPeer) {
		peer := new(notingPeer)
		c := &Conn{Peer: peer, ClientID: "device", Version: mqtt.V5, Expiry: Forever, Will: will}
		s.do(func(b *Broker) { b.Connect(c) })
		return c, peer
	}
	will := &Will{Subject: "former", Delay: 3600}
	former, _ := connect(will)
	s.exchange(0, nil)
	s.do(func(b *Broker) { b.Gone(former, Disconnect{Will: true, Expiry: Forever}) })
	s.exchange(0, nil) // JetStream gets no further request

	failed, peer := connect(&Will{Subject: "next"})
	for range 25 {
		s.pass(s.settings.Timeout / 10)
	}
	peer.expect(t, "close")
	s.do(func(b *Broker) {
		b.Gone(failed, Disconnect{})
		if w := b.session("device").will; w == nil || w.will != will || w.phase != waiting {
			t.Errorf("the will is %+v", w)
		}
	})
}
