package link

import (
	"fmt"
	"sync"
	"time"

	"peregrine/cluster/internal/detector"
	"peregrine/internal/base/park"
	"peregrine/loop"
)

// newDetector returns a detector whose clock begins at a full second. So servers with synchronized clocks send their reports at the
// same time, and an idle server wakes up once for all of them.
func (s *Registry) newDetector() *detector.Detector {
	now := time.Now()
	origin := now.Add(-time.Minute - time.Duration(now.Nanosecond()))
	// The registry is created before park.Enable. A timer from that time would be one of the runtime, and wake three threads.
	timer := sync.OnceValue(func() park.Timer { return park.AfterFunc(time.Hour, s.Detector.Tick) })
	return detector.New(detector.Options{
		Clock:    func() time.Duration { return time.Since(origin) },
		Schedule: func(d time.Duration) { timer().Reset(d) },
		Cancel:   func() { timer().Stop() },
		Warnf:    func(format string, args ...any) { s.Config.Log.Warnf(format, args...) },
		Noticef:  func(format string, args ...any) { s.Config.Log.Noticef(format, args...) },
	})
}

// Socket implements detector.Socket for a connection of a loop.
type Socket struct {
	*loop.Conn
	// Filler writes a filler on the loop.
	Filler func()
	// Condemned runs at the verdict, on any goroutine. It may be nil.
	Condemned func()

	link *Link // nil for a lane
}

// Avoid implements detector.Socket.
func (s Socket) Avoid(on bool) {
	if s.link != nil {
		s.link.unresponsive.Store(on)
	}
}

// Inspect implements detector.Socket.
func (s Socket) Inspect(done func(starved bool)) { s.Loop().Post(func() { done(s.Starved()) }) }

// LimitBackoff implements detector.Socket.
func (s Socket) LimitBackoff(on bool) { s.Loop().Post(func() { s.Conn.LimitBackoff(on) }) }

// Fill implements detector.Socket.
func (s Socket) Fill() {
	if s.Pending() == 0 {
		s.Loop().Post(s.Filler)
	}
}

// Abort implements detector.Socket.
func (s Socket) Abort(delay time.Duration) {
	if s.Condemned != nil {
		s.Condemned()
	}
	time.AfterFunc(delay, func() { s.Loop().Post(func() { s.Conn.Abort(StaleConnection) }) })
}

// Track has the detector watch a ready route. It runs on the link's loop.
func (l *Link) Track(spec detector.Spec) {
	l.spec = &spec
	l.track(l, spec)
}

// TrackData has the detector watch a data connection, if it watches the route. key is that of the bundle. It runs on the loop of l.
func (l *Link) TrackData(key string) {
	if route := l.bundle.control; route.spec != nil {
		spec := *route.spec
		spec.Wanted = nil
		spec.Key = fmt.Sprint(key, " ", l.index)
		l.track(route, spec)
	}
}

func (l *Link) track(route *Link, spec detector.Spec) {
	if l.closing {
		return
	}
	spec.Address = l.Peer.String()
	l.tracked = l.Registry.Detector.Track(spec, Socket{
		Conn:   l.Conn,
		link:   l,
		Filler: l.fill,
		Condemned: func() {
			if l == route || route.started.Load() == l.bundle {
				route.condemn()
			}
		},
	})
}

func (l *Link) fill() { l.Origin.Send([]byte("+OK\r\n")) }

func (l *Link) condemn() {
	if !l.condemned.Swap(true) {
		l.Registry.stale[l.Traits.Type].Add(1)
	}
}

// Condemned reports whether the detector has found a connection of the link dead. A new link can open at once then.
func (l *Link) Condemned() bool { return l.condemned.Load() }
