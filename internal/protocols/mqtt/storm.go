package mqtt

import (
	"runtime"
	"runtime/debug"
	"time"
)

// storm gives memory back to the system after many clients have connected. Their logins leave as much garbage as their
// sessions keep, and idle devices cause no further collection for minutes.
type storm struct {
	connects int
	last     time.Time // when the last release was planned
	timer    *time.Timer
}

const (
	stormConnects = 1000
	stormCalm     = time.Second // without a connect, before the release
	stormInterval = time.Minute // between two releases, at least
)

// note counts a connect.
func (s *storm) note() {
	if s.timer != nil && s.timer.Stop() { // the storm goes on
		s.timer.Reset(stormCalm)
		return
	}
	if s.connects++; s.connects >= stormConnects && time.Since(s.last) >= stormInterval {
		s.connects, s.last, s.timer = 0, time.Now(), time.AfterFunc(stormCalm, release)
	}
}

func release() {
	runtime.GC() // a sync.Pool frees its content at the second collection
	debug.FreeOSMemory()
}

func (s *storm) stop() {
	if s.timer != nil {
		s.timer.Stop()
	}
}
