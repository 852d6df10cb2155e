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

func TestNextConnectionWaitsForTheWill(t *testing.T) {
	settings, peer := &Settings{Streamless: true}, new(notingPeer)
	b := New(bareHost{}, settings)
	b.Begin(Time{Nanos: 1}, settings)
	expect := func(want ...string) {
		t.Helper()
		if !slices.Equal(peer.calls, want) {
			t.Fatalf("the calls are %q, want %q", peer.calls, want)
		}
	}
	former := &Conn{Peer: peer, ClientID: "device", Version: mqtt.V5, Will: new(Will)}
	b.Connect(former)
	b.Connect(&Conn{Peer: peer, ClientID: "device", Version: mqtt.V5})
	b.Gone(former, Disconnect{Will: true})
	expect("accept", "close", "will")
	b.WillPublished(former)
	expect("accept", "close", "will", "accept")
}
