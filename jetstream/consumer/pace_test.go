package consumer

import (
	"testing"
	"time"
)

// The window of a paced consumer fills its line, but lets no long queue build up.
func TestPacedWindow(t *testing.T) {
	const trip = 100 * time.Millisecond
	for rate, want := range map[int][2]int{8 << 10: {32 << 10, 40 << 10}, 125e3: {25e3, 80e3}, 1e7: {2e6, 5e6}, 2e9: {windowMax, windowMax}} {
		cfg, p, now := &Config{FlowControl: true, Paced: true}, &pushState{}, int64(1)
		p.openWindow(cfg, int64(trip))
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

// A long, fast line gets a large window within three round trips, and keeps one if the subscriber's disk becomes slow.
func TestPacedWindowOnAFastLine(t *testing.T) {
	cfg, p, now := &Config{FlowControl: true, Paced: true}, &pushState{}, int64(1)
	rounds := func(n int, each time.Duration) {
		for range n {
			p.askedAt, p.underWay, now = now, p.window+1, now+int64(each)
			p.window = p.nextWindow(cfg, now)
		}
		if p.window < windowFirst {
			t.Errorf("after %d responses in %v each, the window is %d", n, each, p.window)
		}
	}
	p.openWindow(cfg, int64(100*time.Millisecond))
	rounds(3, 105*time.Millisecond)
	rounds(50, 500*time.Millisecond)
}

// Quick responses to a trickle prove nothing about the line.
func TestUnusedWindowStaysSmall(t *testing.T) {
	cfg, p := &Config{FlowControl: true, Paced: true}, &pushState{}
	p.openWindow(cfg, 0)
	for range 10 {
		p.window = p.nextWindow(cfg, 1000)
	}
	if p.window != pacedLeast {
		t.Errorf("the window is %d", p.window)
	}
}
