package mqtt

import (
	"testing"

	"peregrine/codec/mqtt"
	"peregrine/delivery"
	"peregrine/loop"
)

// closeWatcher is a Session that supports only Close.
type closeWatcher struct {
	Session
	onClose func()
}

func (w closeWatcher) Close(mqtt.Code) { w.onClose() }

// A client that has seen its socket close can cause events on another loop at once. They must find its session offline.
func TestBrokerLearnsOfADisconnectBeforeTheSocketCloses(t *testing.T) {
	r := &runner{rung: true} // no step takes the events
	service := &Service{scratch: []*scratch{{}}}
	client := new(delivery.Client)
	client.Dispatcher = &delivery.Dispatcher{Loop: new(loop.Loop)}
	eventsAtClose := 0
	c := service.NewConn(client, closeWatcher{onClose: func() { eventsAtClose = len(r.events) }})
	c.runner = r
	c.stage = connected
	c.parsing = true

	c.handle(&mqtt.Packet{Type: mqtt.Disconnect})
	if eventsAtClose != 1 {
		t.Errorf("the broker had %d events when the socket closed, want 1", eventsAtClose)
	}
}
