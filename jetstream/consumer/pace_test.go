package consumer

import (
	"testing"
	"time"
)

// The window of a paced consumer fills its line, but lets no long queue build up.
func TestPacedWindow(t *testing.T) {
	const trip = 100 * time.Millisecond
	for rate, want := range map[int][2]int{8 << 10: {16 << 10, 16 << 10}, 125e3: {25e3, 80e3}, 1e7: {2e6, 5e6}, 1e10: {windowMax, windowMax}} {
		cfg, p, now := &Config{FlowControl: true, Paced: true}, &pushState{}, int64(1)
		p.openWindow(cfg)
		for range 15 {
			p.askedAt, p.underWay = now, p.window+1
			now += int64(max(trip, time.Duration(p.window/2)*time.Second/time.Duration(rate)))
			p.window = p.nextWindow(cfg, now)
		}
		if p.window < want[0] || p.window > want[1] {
			t.Errorf("%d bytes a second: the window is %d, want %v", rate, p.window, want)
		}
	}
}

// Quick answers to a trickle prove nothing about the line.
func TestUnusedWindowStaysSmall(t *testing.T) {
	cfg, p := &Config{FlowControl: true, Paced: true}, &pushState{}
	p.openWindow(cfg)
	for range 10 {
		p.window = p.nextWindow(cfg, 1000)
	}
	if p.window != pacedFree {
		t.Errorf("the window is %d", p.window)
	}
}
