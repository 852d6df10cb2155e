package commitlog

import (
	"testing"
	"time"
)

func TestLatencyIgnoresStallsAndLoad(t *testing.T) {
	var p pace
	expect := func(count int, took time.Duration, typical bool, want time.Duration) {
		t.Helper()
		for range count {
			p.sample(took, typical)
		}
		if p.latency != want {
			t.Errorf("after %d writes of %v, the latency is %v, want %v", count, took, p.latency, want)
		}
	}
	expect(1, time.Minute, true, 0)
	expect(1, time.Minute, true, latencyMax)
	expect(1, time.Millisecond, false, time.Millisecond)
	expect(1, slowLatency/2, true, 0)
	expect(100, time.Second, false, 0)
	expect(latencySamples, time.Millisecond, true, 0)
	expect(latencySamples, time.Millisecond, true, time.Millisecond)
}
