package server

import (
	"context"
	"math/rand/v2"
	"time"

	"peregrine/internal/system"
	"peregrine/server/internal/listener"
)

// lameDuckLate is the time after the end of LameDuckDuration at which the server shuts down in any case.
const lameDuckLate = 2 * time.Second

// LameDuck stops accepting connections and tells clients to reconnect elsewhere. After
// the grace period it closes the remaining ones one by one, and then shuts down. It
// returns when the server has ended. Further calls wait for the first one.
// With Options.LameDuckWait, the server first serves as usual until its stop is safe.
func (s *Server) LameDuck() {
	s.safeStop.Do(s.awaitSafeStop)
	s.mu.Lock()
	if s.stopped || s.lameDuck || !s.running {
		s.mu.Unlock()
		<-s.done
		return
	}
	s.lameDuck = true
	s.leaving.Store(true)
	s.mu.Unlock()
	s.log.Noticef("Entering lame duck mode, stop accepting new clients")
	// A stuck loop closes no clients, and must not keep the server in this mode.
	late := time.AfterFunc(s.options().LameDuckDuration+lameDuckLate, s.Shutdown)
	defer late.Stop()
	<-s.prepared
	s.drainJetStream(false)
	s.sys.Farewell(system.Subject(lameDuckEventOf, s.id), shutdownFlush)
	if r := s.routes.Load(); r != nil {
		r.LameDuck()
	}
	if n := s.leafNodes.Load(); n != nil {
		n.LameDuck()
	}
	s.eachListener(listener.Listener.StopAccepting)
	s.log.Debugf("Client accept loop exiting..")
	if s.connections.Load() == 0 {
		s.Shutdown()
		return
	}
	s.info.refresh()
	for _, w := range s.workers {
		w.Loop.Post(func() { w.each(func(c *session) { c.sendLameDuck() }) })
	}
	if pause(s.options().LameDuckGracePeriod, s.quit) {
		s.log.Noticef("Closing existing clients")
		s.closeGradually(s.options().LameDuckDuration - s.options().LameDuckGracePeriod)
	}
	s.Shutdown()
}

func (s *Server) awaitSafeStop() {
	o := s.options()
	if o.LameDuckWait <= 0 || o.Program == nil || !s.Ready() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), o.LameDuckWait)
	defer cancel()
	go func() {
		select {
		case <-s.quit:
			cancel()
		case <-ctx.Done():
		}
	}()
	o.Program.AwaitSafeStop(ctx)
}

// InLameDuck reports whether lame duck mode has begun.
func (s *Server) InLameDuck() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lameDuck
}

// sendLameDuck tells the client to reconnect elsewhere. It returns false if the client
// does not support that, or not yet.
func (c *session) sendLameDuck() bool {
	if !c.takesInfo() {
		return false
	}
	info := c.w.srv.info.forClient(c)
	info.LameDuck = true
	c.sendInfo(info)
	return true
}

// pause waits for d. It returns false if quit is closed before.
func pause(d time.Duration, quit <-chan struct{}) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-quit:
		return false
	}
}

// closeStepMax is the longest pause between two closed clients.
const closeStepMax = time.Second

// closeGradually spreads the closing of all clients over d, so that they do not reach
// the other servers all at once.
func (s *Server) closeGradually(d time.Duration) {
	for {
		n := s.connections.Load()
		if n <= 0 {
			return
		}
		step := d / time.Duration(n)
		batch := int64(1)
		if step < time.Millisecond {
			// Timers are not more precise: close several clients a step.
			step = time.Millisecond
			batch = max(1, n*int64(step)/int64(max(d, 1)))
		}
		step = min(step, closeStepMax)
		for range batch {
			s.closeOne()
		}
		wait := step/2 + time.Duration(rand.Int64N(int64(step/2)+1))
		d -= wait
		if !pause(wait, s.quit) {
			return
		}
	}
}

// closeOne closes a client of the loop with the most clients and waits until the close
// has begun.
func (s *Server) closeOne() {
	w := s.workers[0]
	for _, o := range s.workers {
		if o.count.Load() > w.count.Load() {
			w = o
		}
	}
	done := make(chan struct{})
	posted := w.Loop.Post(func() {
		defer close(done)
		for c := w.sessions; c != nil; c = c.next {
			if c.stage.draining {
				c.leaveRates()
			} else if !c.stage.closing {
				c.close(ServerShutdown)
				return
			}
		}
	})
	if posted {
		select {
		case <-done:
		case <-s.quit:
		}
	}
}
