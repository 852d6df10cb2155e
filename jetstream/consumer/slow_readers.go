package consumer

import (
	"maps"
	"time"

	"peregrine/internal/base/tracking"
	"peregrine/jetstream/internal/base/nanos"
)

// A consumer sends nothing to a reader whose connection has a backlog, because the stream keeps the messages. Its other requests are
// served meanwhile. The port knows the connections of this server, and other servers report theirs.

// The pause between two looks at a slow reader doubles from backlogPause to backlogPauseMax.
const backlogPause, backlogPauseMax = time.Millisecond, 32 * time.Millisecond

// slowReadersMin is the number of reported readers that a consumer remembers, unless it allows more waiting requests.
const slowReadersMin = 512

// backlogged reports whether deliveries to a subject have to wait.
func (cl *Clients) backlogged(t *transit, to string, now int64) bool {
	if t != nil {
		return (len(t.slow) > 0 && t.slow[to] > now) || t.results.Backlogged(to)
	}
	port, ok := cl.port.(TrackingPort)
	return ok && port.Backlogged(to)
}

func nextBacklogPause(last time.Duration) time.Duration {
	return min(max(2*last, backlogPause), backlogPauseMax)
}

// hasWork reports whether a message waits for a delivery.
func (c *Consumer) hasWork() bool { return c.pending.again.len() > 0 || c.count() > 0 }

// pausesRequest reports whether r gets no message now. It looks at the reader once in a turn.
func (cl *Clients) pausesRequest(t *transit, r *request, now int64) bool {
	if r.retry > now {
		return true
	}
	if r.looked == now {
		return false
	}
	if !cl.backlogged(t, r.To, now) {
		r.looked = now
		r.pause = 0
		return false
	}
	r.pause = nextBacklogPause(r.pause)
	r.retry = nanos.Add(now, r.pause)
	cl.requests.note(r)
	return true
}

// pausesPush is pausesRequest for the deliver subject.
func (cl *Clients) pausesPush(t *transit, hasWork func() bool, now int64) bool {
	p := &cl.push
	if !cl.cfg.Push() || !p.ready(cl.cfg, now) {
		return false
	}
	if !cl.backlogged(t, cl.cfg.DeliverSubject, now) || !hasWork() {
		p.backlogPause = 0
		return false
	}
	p.backlogPause = nextBacklogPause(p.backlogPause)
	p.retry = nanos.Add(now, p.backlogPause)
	return true
}

// resumeReader ends the pauses that a backlog has caused.
func (cl *Clients) resumeReader(to string) {
	if cl.push.backlogPause > 0 {
		cl.push.retry = 0
	}
	cl.requests.each(func(r *request) {
		if r.pause > 0 && r.To == to {
			r.retry = 0
		}
	})
}

// noteSlow handles the report that the reader of a subject has a backlog.
func (t *transit) noteSlow(to string, now int64) {
	if t.slow == nil {
		t.slow = map[string]int64{}
	}
	limit := max(t.cfg.MaxWaiting, slowReadersMin)
	if len(t.slow) >= limit {
		maps.DeleteFunc(t.slow, func(_ string, until int64) bool { return until <= now })
	}
	if len(t.slow) < limit || t.slow[to] != 0 {
		t.slow[to] = nanos.Add(now, tracking.SlowFor)
	}
}
