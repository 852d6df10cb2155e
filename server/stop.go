package server

import (
	"context"
	"time"

	"peregrine/internal/base/watchdog"
	"peregrine/internal/system"
	"peregrine/server/internal/listener"
)

// Shutdown closes every connection and returns when everything has ended, or after
// Options.StopTimeout, see Abandoned. Any goroutine may call it; later calls wait for the first one.
func (s *Server) Shutdown() {
	s.mu.Lock()
	if s.stopped {
		s.mu.Unlock()
		<-s.done
		return
	}
	s.stopped = true
	running := s.running
	s.leaving.Store(true)
	s.mu.Unlock()
	s.log.Noticef("Initiating Shutdown...")
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		s.stopParts(running)
	}()
	deadline := time.NewTimer(s.options().StopTimeout)
	defer deadline.Stop()
	select {
	case <-ended:
	case <-deadline.C:
		s.abandoned.Store(true)
		s.log.Errorf("The server has not stopped within %v (peregrine.stop_timeout); giving up on a clean stop", s.options().StopTimeout)
		watchdog.LogStacks(s.log)
	}
	s.log.Noticef("Server Exiting..")
	close(s.done)
}

// Abandoned reports whether Shutdown has returned at its deadline, while parts of the server still ran. The next
// start recovers the streams as after a crash.
func (s *Server) Abandoned() bool { return s.abandoned.Load() }

// BackupErr returns the reason why Shutdown has not written the last restore points of a backup, or nil.
func (s *Server) BackupErr() error {
	if err := s.backupErr.Load(); err != nil {
		return *err
	}
	return nil
}

// finishBackup writes the last restore points. The clients must be closed.
func (s *Server) finishBackup(deadline time.Time, allMembers bool) {
	j := s.jetStream.Load()
	if j == nil || j.stopped.Load() {
		return
	}
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()
	if err := j.js.FinishBackup(ctx, allMembers); err != nil && s.backupErr.CompareAndSwap(nil, &err) {
		s.log.Errorf("The last backup before the shutdown has failed. Keep the data directory, because %v", err)
	}
}

// stopParts ends all parts of the server and waits for them.
func (s *Server) stopParts(running bool) {
	begun := time.Now()
	timeout := s.options().StopTimeout
	if running {
		<-s.prepared
		s.drains.finish(s)
		s.drainJetStream(true)
		s.eachListener(listener.Listener.Drain)
		s.sys.Farewell(system.Subject(shutdownEventOf, s.id), shutdownFlush)
	}
	close(s.quit)
	if running {
		s.eachListener(listener.Listener.StopAccepting)
		if j := s.jetStream.Load(); j != nil {
			j.js.Farewell(shutdownFlush) // before the links end, because pulls also wait on other servers
			if j.cluster != nil && s.options().JetStream != nil && s.options().JetStream.Backup != nil {
				s.closeAll()
				s.finishBackup(begun.Add(timeout/5*3), true) // before the links end, because restore points need a quorum
			}
		}
		if r := s.routes.Load(); r != nil {
			r.Stop()
		}
		if n := s.leafNodes.Load(); n != nil {
			n.Stop()
		}
		if g := s.gateways.Load(); g != nil {
			g.Stop()
		}
		s.log.Debugf("Client accept loop exiting..")
		s.closeAll()
		s.eachListener(listener.Listener.Close)
		s.finishBackup(begun.Add(timeout/5*4), false)
		s.extension.switching.Lock()
		s.stopJetStream()
		s.extension.switching.Unlock()
		s.group.Stop()
	}
	s.hub.Wait()
	s.tokens.Close()
	s.logins.ConfigureIssuers(nil)
	s.tls.close()
}

// shutdownFlush bounds the time for clients to receive their last bytes.
const shutdownFlush = time.Second

// closeAll closes all sessions, after the last messages of JetStream, which are tasks of the loops, too. It waits until
// their output is written, at most for shutdownFlush.
func (s *Server) closeAll() {
	for _, w := range s.workers {
		w.Loop.PostTask(func() { w.each(func(c *session) { c.closeNow(ServerShutdown) }) })
	}
	deadline := time.Now().Add(shutdownFlush)
	for s.connections.Load() > 0 && time.Now().Before(deadline) {
		time.Sleep(time.Millisecond)
	}
}

// Wait returns when the server has ended.
func (s *Server) Wait() { <-s.done }

// Ended returns a channel that is closed when the server has ended.
func (s *Server) Ended() <-chan struct{} { return s.done }
