package server

import (
	"errors"
	"sync/atomic"
	"time"

	"peregrine/loop"
	"peregrine/server/internal/listener"
)

// The messages of a slowed client wait in its socket. If the connection ends meanwhile, the session drains: the client gets nothing
// more and can send nothing more, but the bytes that have arrived are published under its login, at its rate.

// drains counts the sessions of a server that drain.
type drains struct {
	open      atomic.Int64
	lostBytes atomic.Int64 // input of slowed, draining or displaced sessions that was never handled
}

// OutputFailed implements loop.Drainer.
func (c *session) OutputFailed(_ *loop.Conn, err error) bool {
	waits := c.throttle.slows(c.w.Loop.Now())
	switch {
	case !mayDrain(c):
		return false
	case errors.Is(err, loop.ErrPendingExceeded), errors.Is(err, loop.ErrWriteDeadline): // a slow consumer must stop its own flood
	default:
		waits = waits || c.Conn.Unread() > 0
	}
	if waits {
		c.w.srv.drains.begin(c)
	}
	return waits
}

// mayDrain reports whether a session has the right to publish. The requests of the HTTP API learn their outcome instead.
func mayDrain(c *session) bool {
	return !c.stage.closing && !c.auth.awaiting && !c.auth.held() && c.preface.phase == speaking && c.pipe() == nil
}

// instead lets a session drain that the server closes for r. It returns false if the session has to close now.
func (d *drains) instead(c *session, r Reason) bool {
	waits := c.stage.draining || c.throttle.slows(c.w.Loop.Now())
	switch r {
	case AuthenticationExpired:
		waits = waits || c.Conn.Unread() > 0
	case ServerShutdown, ClientClosed, AuthenticationFailure, ProxyNotTrusted, ProxyRequired, // all but the first: by a reload
		MaxConnectionsExceeded, MaxAccountConnectionsExceeded, MaxSubscriptionsExceeded:
	default:
		return false
	}
	if !waits || !mayDrain(c) || c.w.srv.accounts.find(c.Account.Name) != c.Account || !c.Conn.CloseAfterInput(r) {
		return false
	}
	d.begin(c)
	if r == ServerShutdown {
		c.leaveRates()
	}
	return true
}

func (d *drains) begin(c *session) {
	if c.stage.draining {
		return
	}
	c.stage.draining = true
	d.open.Add(1)
	c.protocol.StopReceiving() // other members of its queue groups get the messages
}

// end runs when the connection of a session has closed for r. It reports input that is lost.
func (d *drains) end(c *session, r Reason) {
	switch {
	case c.stage.draining:
		d.open.Add(-1)
	case r == listener.DuplicateClientID: // also of a client without a rate limit
	case !c.throttle.hasSlowed(), c.pipe() != nil, r == ClientClosed && !c.stage.closing:
		return
	}
	d.lose(c, c.Conn.Unread(), r)
}

func (d *drains) lose(c *session, n int, r Reason) {
	if n > 0 {
		d.lostBytes.Add(int64(n))
		c.errorf("At least %d bytes that the client has sent are lost: its connection has ended (%s) before they were read", n, r)
	}
}

// EndInput implements listener.Session.
func (c adaptedSession) EndInput() {
	if !c.Conn.CloseAfterInput(listener.DuplicateClientID) {
		c.Conn.Close(listener.DuplicateClientID)
	}
}

// Lose implements listener.Session.
func (c adaptedSession) Lose(size int) {
	c.w.srv.drains.lose(c.session, size, listener.DuplicateClientID)
}

// Pause implements listener.Session.
func (c adaptedSession) Pause() time.Duration {
	if c.throttle == nil {
		return 0
	}
	return c.throttle.share.Pause(c.w.Loop.Now())
}

// drainTimeMax bounds the time for which a stop waits for sessions that drain.
const drainTimeMax = 3 * time.Second

// finish publishes the waiting messages of slowed clients without a rate limit. A stop calls it while streams and links still work.
func (d *drains) finish(s *Server) {
	if len(s.options().RateLimits) == 0 && d.open.Load() == 0 {
		return
	}
	for _, w := range s.workers {
		d.open.Add(1) // until the loop has answered
		posted := w.Loop.Post(func() {
			w.each(func(c *session) { d.instead(c, ServerShutdown) })
			d.open.Add(-1)
		})
		if !posted {
			d.open.Add(-1)
		}
	}
	deadline := time.Now().Add(min(drainTimeMax, s.options().StopTimeout/2))
	for d.open.Load() > 0 && time.Now().Before(deadline) {
		time.Sleep(time.Millisecond)
	}
}
