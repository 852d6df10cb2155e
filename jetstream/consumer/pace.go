package consumer

import (
	"cmp"
	"time"
)

// The consumer of a mirror or source shares its line with pings and requests, which wait behind all that the consumer has sent.
// So its window begins small, and then follows the time that an answer to flow control needs. A request leaves after half of the
// window, so the line stays busy while that time is above the round trip, and other messages wait twice as long at most.

const (
	pacedFirst  = 8 << 10
	pacedLeast  = 16 << 10
	pacedFree   = 32 << 10 // a larger window needs the proof that the line carries it
	pacedGrowth = 8
	// An answer may take twice the shortest time, but at least answerLeast, and at most answerExtra more.
	answerLeast = int64(200 * time.Millisecond)
	answerExtra = int64(time.Second)
)

// openWindow gives a new subscriber its first window.
func (p *pushState) openWindow(cfg *Config) {
	switch p.quickest = 0; {
	case cfg.FlowControl && cfg.Paced:
		p.window = pacedFirst
	case cfg.FlowControl:
		p.window = windowFirst
	}
}

// nextWindow returns the window after an answer to flow control.
func (p *pushState) nextWindow(cfg *Config, now int64) int {
	if !cfg.Paced {
		return min(2*p.window, windowMax)
	}
	took := max(now-p.askedAt, 1)
	p.quickest = min(cmp.Or(p.quickest, took), took)
	aim := max(answerLeast, p.quickest+min(p.quickest, answerExtra))
	most := p.window * pacedGrowth
	if p.underWay <= p.window { // the consumer has not used its window up
		most = max(p.window, pacedFree)
	}
	fitting := min(float64(p.window)*float64(aim)/float64(took), float64(min(most, windowMax)))
	return max(int(fitting), p.window/2, pacedLeast)
}
