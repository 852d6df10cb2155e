package jetstream

import (
	"fmt"
	"testing"

	"peregrine/jetstream/api"
)

// A visit to a stream allocates, so the allocations show whether the totals come from counters.
func TestTotalsVisitNoStream(t *testing.T) {
	c := newTest(t)
	js := c.js.Load()
	streams := 0
	allocationsWith := func(n int) float64 {
		for ; streams < n; streams++ {
			name := fmt.Sprint("S", streams)
			c.create(api.StreamConfig{Name: name, Storage: api.StorageMemory})
			c.ask(name, "payload")
			c.ask("$JS.API.CONSUMER.CREATE."+name+".C", `{"stream_name":"`+name+`","config":{"durable_name":"C","ack_policy":"explicit"}}`)
		}
		return testing.AllocsPerRun(100, func() { js.Totals() })
	}
	if few, many := allocationsWith(2), allocationsWith(60); many > few+20 {
		t.Errorf("%.0f allocations with 2 streams, %.0f with 60", few, many)
	}
	want := func(streams, consumers int, messages uint64) {
		t.Helper()
		got := js.Totals()
		if got.Accounts != 1 || got.Streams != streams || got.Consumers != consumers || got.Messages != messages || got.Bytes != got.Memory {
			t.Errorf("%+v, want %d streams, %d consumers and %d messages", got, streams, consumers, messages)
		}
	}
	want(60, 60, 60)
	c.ask("$JS.API.STREAM.DELETE.S0", "")
	want(59, 59, 59)
	c.ask("$JS.API.CONSUMER.DELETE.S1.C", "")
	c.ask("$JS.API.STREAM.PURGE.S2", "")
	c.ask("$JS.API.STREAM.PURGE.S3", "")
	want(59, 58, 57)
}

func TestStatsDoNotWaitForTheController(t *testing.T) {
	c := newTest(t)
	js := c.js.Load()
	c.create(api.StreamConfig{Name: "S", Storage: api.StorageMemory, MaxBytes: 1000})
	if n := testing.AllocsPerRun(100, func() { js.Stats() }); n >= 2 { // a question has two channels
		t.Errorf("%.0f allocations", n)
	}
	if got := js.Stats(); got.ReservedMemory != 1000 {
		t.Errorf("%+v", got)
	}
}
