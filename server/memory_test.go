package server

import (
	"testing"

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
