package detector

import (
	"maps"
	"time"
)

// lossMemory is the least time for which a route that has ended waits for its replacement.
const lossMemory = time.Hour

// role is what a route shares with its replacement.
type role struct{ process, name string }

// loss describes a route that has ended.
type loss struct {
	from       time.Duration // it has worked until then
	replacedAt time.Duration // 0: not yet
}

// noteLoss runs at the verdict about a connection, or else at its end.
func (c *Conn) noteLoss(now time.Duration) {
	if c.spec.Lane || c.spec.External {
		return
	}
	lost := c.peer.detector.lost
	maps.DeleteFunc(lost, func(r role, l loss) bool {
		return l.repaired(now) || (now-l.from > lossMemory && c.peer.detector.peers[r.process] == nil)
	})
	key := role{c.spec.Process, c.spec.Role}
	from := c.soundAt - Interval
	if earlier, ok := lost[key]; ok {
		from = min(from, earlier.from)
	}
	lost[key] = loss{from: from}
}

// repaired is false for a while after the replacement, which may turn out to be a duplicate.
func (l loss) repaired(now time.Duration) bool {
	return l.replacedAt != 0 && now-l.replacedAt > endedTime
}

// findOutage runs for a new connection.
func (c *Conn) findOutage() {
	lost := c.peer.detector.lost
	key := role{c.spec.Process, c.spec.Role}
	if l, ok := lost[key]; ok && !l.repaired(c.openedAt) {
		c.outage = c.openedAt - l.from
		lost[key] = loss{from: l.from, replacedAt: c.openedAt}
	}
}

// Outage returns the time before Track in which the predecessor of a route has delivered nothing, or 0 without one. c may be nil.
func (c *Conn) Outage() time.Duration {
	if c == nil {
		return 0
	}
	return c.outage
}
