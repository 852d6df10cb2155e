package consumer

import (
	"cmp"
	"time"
)

// The consumer of a mirror or source shares its link with pings and requests, which queue behind everything that the consumer has sent. Its
// window therefore starts small, and then adapts to the response time of flow control. A request is sent after half of the window. So the
// link stays busy while the response time exceeds the round trip, and other messages wait at most twice the response time.

const (
	pacedFirst  = 8 << 10
	pacedLeast  = 32 << 10 // a larger window requires proof that the link can carry it
	pacedGrowth = 8
	// A response may take half a round trip longer than the quickest one, within these limits.
	queueLeast = int64(50 * time.Millisecond)
	queueMost  = int64(time.Second)
	aimLeast   = int64(200 * time.Millisecond)
	// A pause follows each request if the round trip is at least pauseTrip, and the window at most pauseWindow.
	pauseTrip   = int64(10 * time.Millisecond)
	pauseWindow = 512 << 10
)

// pace is what a consumer knows about its link.
type pace struct {
	trip     int64 // from the request for the consumer to its subscriber: a round trip without messages, or more
	quickest int64 // the shortest time for a response, which includes the subscriber's disk; 0: none yet
	queued   bool  // a response has waited behind messages
	resume   int64 // no message leaves before this time; 0: no pause
}

// pause delays the next messages, so that a flow control request is sent before them. A compressed link would put them all into one block,
// which its receiver decompresses only when it is complete. The response would then come after the whole window, and find the link idle.
func (p *pushState) pause(cfg *Config, now int64) {
	if line := &p.pace; cfg.Paced && line.quickest != 0 && line.trip >= pauseTrip && p.window <= pauseWindow {
		line.resume = now + min(line.trip/4, queueLeast)
	}
}

// openWindow gives a new subscriber its first window. waited is how long the consumer has waited for that subscriber.
func (p *pushState) openWindow(cfg *Config, waited int64) {
	switch p.pace = (pace{trip: waited}); {
	case cfg.FlowControl && cfg.Paced:
		p.window = pacedFirst
	case cfg.FlowControl:
		p.window = windowFirst
	}
}

// nextWindow returns the window after a flow control response.
func (p *pushState) nextWindow(cfg *Config, now int64) int {
	if !cfg.Paced {
		return min(2*p.window, windowMax)
	}
	line := &p.pace
	took := max(now-p.askedAt, 1)
	if line.quickest == 0 || took < line.quickest || p.window <= pacedLeast { // so small a window is not the cause of a delay
		line.quickest = took
	}
	line.trip = min(cmp.Or(line.trip, took), took)
	most := min(p.window*pacedGrowth, windowMax)
	if p.underWay <= p.window || p.window < pacedLeast { // the window is not used up, or is the first one
		most = max(p.window, pacedLeast)
	}
	if line.queued = line.queued || took > line.trip+line.trip/8 || p.askedSize > 2*p.window; !line.queued {
		return most
	}
	aim := max(aimLeast, line.quickest+min(max(line.trip/2, queueLeast), queueMost))
	fitting := min(float64(p.window)*float64(aim)/float64(took), float64(most))
	return max(int(fitting), p.window/2, pacedLeast)
}
