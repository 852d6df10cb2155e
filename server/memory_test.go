package server

import (
	"testing"

	"peregrine/internal/base/memory"
	"peregrine/jetstream"
)

func TestDefaultOutboundLimit(t *testing.T) {
	check := func(streams *jetstream.Options, usable, physical, limit, least int64) {
		t.Helper()
		o := Options{JetStream: streams, MaxPending: 64 << 20}
		o.chooseOutbound(usable<<20, physical<<20)
		if o.OutboundLimit != limit<<20 || o.outboundLeast != least<<20 {
			t.Errorf("limit %d MiB, least %d MiB", o.OutboundLimit>>20, o.outboundLeast>>20)
		}
	}
	check(nil, 8000, 8000, 4000, 0)
	check(new(jetstream.Options), 8000, 8000, 2000, 0)
	check(new(jetstream.Options), 64, 8000, 96, 96) // GOMEMLIMIT does not close a client within max_pending
	check(new(jetstream.Options), 116, 128, 32, 0)  // a container does
}

func TestConfiguredLimitsGoBeforeTheBudget(t *testing.T) {
	for _, c := range []struct {
		maxConn               int
		maxMemory, usable     int64
		connections, messages bool // the budget may refuse them
	}{
		{DefaultMaxConn, -1, 90, true, true},
		{100_000, -1, 90, false, true},
		{DefaultMaxConn, 50, 90, true, false},
		{DefaultMaxConn, -1, 50, false, false},
	} {
		s := &Server{memory: memory.New(1<<30, true)}
		s.exemptState(&Options{MaxConn: c.maxConn, JetStream: &jetstream.Options{MaxMemory: c.maxMemory}}, c.usable, 100)
		connections := !s.memory.Pool(memory.Connections).Admits(1 << 30)
		messages := s.memory.Pool(memory.MemoryStreams).Enforced()
		if connections != c.connections || messages != c.messages {
			t.Errorf("%+v: refuses connections: %v, messages: %v", c, connections, messages)
		}
	}
}
