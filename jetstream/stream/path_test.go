package stream

import (
	"fmt"
	"testing"

	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// Stored state may have a consumer that delivers to a subject of its own stream.
func TestOwnDeliveryIsNotStored(t *testing.T) {
	h := begin(t, nil)
	subject := "a"
	h.send(subject, "", "job")
	var first store.Message
	if err := h.s.messages.Load(1, &first); err != nil {
		t.Fatal(err)
	}
	h.s.options.Consumer = func(name []byte) *api.ConsumerConfig {
		if string(name) == "looping" {
			return &api.ConsumerConfig{DeliverSubject: subject}
		}
		return nil
	}
	for _, c := range []struct {
		consumer string
		seq      int
		time     int64
		stored   int
	}{
		{"C", 1, first.Time, 1},
		{"looping", 7, first.Time + 7, 1}, // the message is gone
		{"C", 1, first.Time + 1, 2},       // another stream has the same name
	} {
		h.send(subject, fmt.Sprintf("$JS.ACK.%s.%s.1.%d.1.%d.0", h.s.config.Name, c.consumer, c.seq, c.time), "job")
		if got := len(h.stored()); got != c.stored {
			t.Errorf("%+v: the stream has %d messages", c, got)
		}
	}
}
