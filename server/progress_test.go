package server

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// blockLoop keeps a loop in one event until the test ends or calls release.
func blockLoop(t *testing.T, s *Server, index int) (release func()) {
	begun, end := make(chan struct{}), make(chan struct{})
	s.group.Loops()[index].Post(func() {
		close(begun)
		<-end
	})
	<-begun
	release = sync.OnceFunc(func() { close(end) })
	t.Cleanup(release)
	return release
}

func TestStuckLoopShows(t *testing.T) {
	t.Parallel()
	s, log := startServer(t, nil)
	release := blockLoop(t, s, 1)
	await := func(what string, done func() bool) {
		t.Helper()
		poll := time.NewTicker(20 * time.Millisecond)
		defer poll.Stop()
		for limit := time.Now().Add(clientTimeout); !done(); <-poll.C {
			if time.Now().After(limit) {
				t.Fatalf("in vain: %s", what)
			}
		}
	}
	await("the stack in the log", func() bool { return log.has("server.blockLoop") })
	if !slices.ContainsFunc(s.Stuck(), func(text string) bool { return strings.HasPrefix(text, "Event loop 1 has made no progress") }) {
		t.Errorf("stuck: %q", s.Stuck())
	}
	release()
	await("the recovery", func() bool { return len(s.Stuck()) == 0 })
}

func TestStopHasDeadline(t *testing.T) {
	for name, stop := range map[string]func(*Server){"shutdown": (*Server).Shutdown, "lame duck": (*Server).LameDuck} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, log := startServer(t, func(o *Options) {
				o.Loops, o.StopTimeout, o.LameDuckGracePeriod, o.LameDuckDuration = 1, 50*time.Millisecond, time.Millisecond, 2*time.Millisecond
			})
			connect(t, s)
			blockLoop(t, s, 0)
			stop(s)
			if !s.Abandoned() || !log.has("has not stopped within 50ms") || !log.has("server.blockLoop") {
				t.Errorf("abandoned: %v", s.Abandoned())
			}
		})
	}
}
