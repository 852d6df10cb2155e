package jetstream

import (
	"sync"
	"time"
)

// Replication begins with the first route to a server, but the messages of an account need one particular route of the
// pool. So a server that starts is healthy only when it has all routes to the members that are alive. Later changes of
// routes do not matter, because the start of another server must not fail this one's checks.

// routeCheck is the state of that condition.
type routeCheck struct {
	mu     sync.Mutex // guards the rest
	passed bool
	until  time.Duration // the end of routePatience, on the monotonic clock; 0 before the first check
}

// routePatience bounds the wait for routes that may never come, such as the route of an account that only one of the
// servers has.
const routePatience = 15 * time.Second

// routed reports whether the server has had all its routes, or has given up waiting. The caller has just synced with the
// meta leader.
func (m *member) routed() bool {
	c := &m.routes
	c.mu.Lock()
	passed := c.passed || m.CheckRoutes == nil
	c.mu.Unlock()
	if passed {
		return true
	}
	servers := ask(m.js, func(answer func([]string)) { answer(m.node.LiveNeighbours()) })
	complete := ask(m.js, func(answer func(bool)) { m.CheckRoutes(servers, answer) })
	passed, gaveUp := c.note(complete, m.js.run.monotonic())
	if gaveUp {
		m.js.env.Log.Warnf("JetStream lacks some routes to the servers %q, "+
			"so messages of clients may not reach all streams (see docs/operations.md#a-peer-or-link-is-lost)", servers)
	}
	return passed
}

// note takes the result of one check. gaveUp is true for the check that ends the wait in vain.
func (c *routeCheck) note(complete bool, now time.Duration) (passed, gaveUp bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.until == 0 {
		c.until = now + routePatience
	}
	gaveUp = !c.passed && !complete && now >= c.until
	c.passed = c.passed || complete || gaveUp
	return c.passed, gaveUp
}
