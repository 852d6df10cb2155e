package stream

import (
	"errors"
	"testing"

	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// stoppingConsumer stops the store as soon as that has a message.
type stoppingConsumer struct {
	quietConsumer
	messages *store.Writer
}

func (c *stoppingConsumer) Stored(store.Seq, int64) { c.messages.Stop(errors.New("the disk fails")) }

// The store takes the message, and fails to remove those that it replaces.
func TestStoredMessageGetsNoError(t *testing.T) {
	for name, m := range map[string]struct {
		reply string
		lines []string
	}{
		"single":       {"reply", nil},
		"atomic batch": {"reply", []string{"Nats-Batch-Id: b", "Nats-Batch-Sequence: 1", "Nats-Batch-Commit: 1"}},
		"fast batch":   {"reply.b.10.fail.1.2.$FI", nil},
	} {
		h := begin(t, func(c *api.StreamConfig) { c.AllowAtomic, c.AllowBatched = true, true })
		if _, err := h.s.Add(&stoppingConsumer{messages: h.s.messages}, nil, false, h.now); err != nil {
			t.Fatal(err)
		}
		ack := h.send("a", m.reply, "body", append(m.lines, "Nats-Rollup: sub")...)
		if held, _ := h.s.messages.Held(); held != 1 || ack != "" {
			t.Errorf("%s: %d messages are stored, and the ack is %q", name, held, ack)
		}
	}
}
