package broker

import (
	"testing"

	"peregrine/codec/mqtt"
)

// takenOverDevice returns a broker in which a second connection has displaced the first one, and waits for its end.
// connect adds a further connection with the same client id.
func takenOverDevice(t *testing.T) (b *Broker, first *Conn, second *notingPeer, connect func() *notingPeer) {
	t.Helper()
	settings := &Settings{Streamless: true}
	b = New(bareHost{}, settings)
	b.Begin(Time{Nanos: 1}, settings)
	first = &Conn{Peer: new(notingPeer), ClientID: "device", Version: mqtt.V5}
	b.Connect(first)
	connect = func() *notingPeer {
		peer := new(notingPeer)
		b.Connect(&Conn{Peer: peer, ClientID: "device", Version: mqtt.V5})
		return peer
	}
	second = connect()
	second.expect(t)
	return b, first, second, connect
}

func TestTakeoverLimitProtectsAWaitingConnection(t *testing.T) {
	b, first, second, connect := takenOverDevice(t)
	connect().expect(t, "close")
	b.Gone(first, Disconnect{})
	second.expect(t, "accept")
}

func TestReconnectAfterADisconnectIsNoTakeover(t *testing.T) {
	b, first, second, connect := takenOverDevice(t)
	b.Gone(first, Disconnect{Normal: true})
	connect().expect(t)
	second.expect(t, "accept", "close")
}
