package link

import (
	"time"

	"peregrine/internal/delivery"
	"peregrine/loop"
)

// JetStream notices within a second that a server hangs or is cut off, and the pings of a link need minutes. So JetStream
// reports such a server, and its links are silent until they answer a PING. A server that runs without its JetStream answers at
// once, and so does a new process with the same name.

const (
	// watchInterval is the time between two looks at the link to a server that JetStream counts as down.
	watchInterval = 250 * time.Millisecond
	// watchPatience is the time without a PONG after which such a link is silent again.
	watchPatience = 3 * watchInterval
)

// watch is the state of a link to a server that JetStream has reported. The link's loop owns it.
type watch struct {
	timer  loop.Timer
	ping   uint64 // number of the PING that has no answer yet, or 0
	sentAt int64  // of that PING, in loop time
	pong   func() // runs when that PING has its answer
}

// Suspect implements peers.Cluster.Suspect.
func (s *Registry) Suspect(server string, down func() bool) {
	s.Detector.MissedHeartbeats(server)
	s.mu.Lock()
	defer s.mu.Unlock()
	for l := range s.all {
		if l.Neighbour != nil && l.Neighbour.Name == server {
			l.SetSilent(true)
			l.Dispatcher.Loop.Post(func() { l.suspect(down) })
		}
	}
}

func (l *Link) suspect(down func() bool) {
	l.Dispatcher.Loop.Cancel(&l.flush.watch.timer)
	l.SetSilent(!l.closing)
	if !l.closing {
		l.probe()
		l.flush.end()
		l.watch(down)
	}
}

// probe sends a PING whose answer ends the silence.
func (l *Link) probe() {
	f := &l.flush
	f.pings++
	f.watch.ping, f.watch.sentAt, f.watch.pong = f.pings, l.Dispatcher.Loop.Now(), l.endSilence
	l.Send([]byte("PING\r\n"))
}

// watch probes the link until it ends, or until it answers and the server is up.
func (l *Link) watch(down func() bool) {
	own := l.Dispatcher.Loop
	w := &l.flush.watch
	own.AfterFunc(&w.timer, watchInterval, func() {
		switch {
		case l.closing:
			l.SetSilent(false)
			return
		case w.ping == 0 && !down():
			return
		case w.ping == 0:
			l.probe()
		case own.Now()-w.sentAt >= int64(watchPatience):
			l.SetSilent(true)
			l.flush.end()
		}
		l.watch(down)
	})
}

// Link returns the connection that the forwarder writes to, so that package delivery can avoid a silent one.
func (fw *Forwarder) Link() *delivery.Origin { return &fw.l.Origin }

// Unresponsive tells package delivery that queue groups should prefer other members. Unlike silence, that needs no JetStream.
func (fw *Forwarder) Unresponsive() bool { return fw.l.unresponsive.Load() && !fw.l.Silent() }

var _ delivery.LinkReceiver = (*Forwarder)(nil)
