package stream

import (
	"fmt"
	"testing"

	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// kindsLog notes the kinds of log records.
type kindsLog struct{ kinds []uint8 }

func (l *kindsLog) Append(kind uint8, _, _ []byte) { l.kinds = append(l.kinds, kind) }
func (l *kindsLog) End() uint64                    { return 0 }
func (l *kindsLog) Committed() uint64              { return 0 }
func (l *kindsLog) Need(uint64)                    {}
func (l *kindsLog) AssertionFailed(error)          {}

// A long rollup pauses, but not between the records of its message and of its removals.
func TestRollupIsLoggedBeforeItPauses(t *testing.T) {
	for _, rollup := range []string{"sub", "all"} {
		log := new(kindsLog)
		messages := store.NewMemory(store.Options{Log: log})
		s, err := New(Options{Config: &api.StreamConfig{Name: "S", AllowRollup: true, MaxMsgSize: -1}, Messages: &messages.Writer}, 1)
		if err != nil {
			t.Fatal(err)
		}
		var out Effects
		for n := range 20_000 {
			s.Publish(&Message{Subject: fmt.Appendf(nil, "s.%d", n%2)}, 1, &out)
		}
		pauses := 0
		messages.Pace(func(int) {
			pauses++
			if log.kinds[len(log.kinds)-1] == store.LogMessage {
				t.Fatalf("rollup of %s: a pause before the removals are logged", rollup)
			}
		})
		ack, _ := s.Publish(&Message{Subject: []byte("s.0"), Header: []byte("NATS/1.0\r\nNats-Rollup: " + rollup + "\r\n\r\n")}, 1, &out)
		if ack.Error != nil || pauses < 10 {
			t.Errorf("rollup of %s: error %v, %d pauses", rollup, ack.Error, pauses)
		}
	}
}
