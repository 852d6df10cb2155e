package mqtt

import (
	"testing"

	"peregrine/codec/mqtt"
	"peregrine/internal/delivery"
	"peregrine/loop"
	"peregrine/loop/gnet"
)

// closeWatcher is a Session that supports only Close.
type closeWatcher struct {
	Session
	onClose func()
}

func (w closeWatcher) Close(mqtt.Code) { w.onClose() }

// connectedConn returns a connection whose events stay in the inbox of its runner. Its loop has stopped, so the test owns it.
func connectedConn(t *testing.T, session Session) *Conn {
	group, err := loop.NewGroup(loop.Config{Loops: 1, NewEngine: gnet.New})
	if err != nil {
		t.Fatal(err)
	}
	group.Stop()
	service := &Service{scratch: []*scratch{{}}}
	client := new(delivery.Client)
	client.Dispatcher = &delivery.Dispatcher{Loop: group.Loops()[0]}
	c := service.NewConn(client, session)
	c.runner = &runner{rung: true}
	c.stage = connected
	return c
}

// A client that has seen its socket close can cause events on another loop at once. They must find its session offline.
func TestBrokerLearnsOfADisconnectBeforeTheSocketCloses(t *testing.T) {
	var c *Conn
	eventsAtClose := 0
	c = connectedConn(t, closeWatcher{onClose: func() { eventsAtClose = len(c.runner.events) }})
	c.parsing = true

	c.handle(&mqtt.Packet{Type: mqtt.Disconnect})
	if eventsAtClose != 1 {
		t.Errorf("the broker had %d events when the socket closed, want 1", eventsAtClose)
	}
}
