package monitor

import (
	"net/http"
	"sync"
	"time"
)

// memberChecks runs the health checks for the metrics and the dashboard. In a cluster, a check waits for the shards and
// for other servers, but these pages must answer in any case.
type memberChecks struct {
	mu      sync.Mutex    // guards the rest
	running chan struct{} // closed at the end of the check; nil if none runs
	code    int           // of the last check; 0 before the first one
	errs    []healthError
}

// checkPatience is the time after which a caller takes the result of the previous check.
const checkPatience = 500 * time.Millisecond

// quickHealth is health without parameters, and with a bounded wait.
func (m *Monitor) quickHealth() (code int, errs []healthError) {
	if memberOf(m.source.JetStream()) == nil {
		return m.health(new(healthzRequest))
	}
	if code, errs = m.health(&healthzRequest{ServerOnly: true}); len(errs) > 0 { // a stuck shard never ends a check
		return code, errs
	}
	c := &m.checks
	select {
	case <-c.start(m):
	case <-time.After(checkPatience):
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.code == 0 {
		return http.StatusServiceUnavailable, []healthError{{Type: healthJetStream, Error: "JetStream has not finished its first health check"}}
	}
	return c.code, c.errs
}

// start starts a check unless one is running, and returns the channel that is closed at its end.
func (c *memberChecks) start(m *Monitor) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running == nil {
		c.running = make(chan struct{})
		go func() {
			code, errs := m.health(new(healthzRequest))
			c.mu.Lock()
			defer c.mu.Unlock()
			close(c.running)
			c.running = nil
			c.code = code
			c.errs = errs
		}()
	}
	return c.running
}
