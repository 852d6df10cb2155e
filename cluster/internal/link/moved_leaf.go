package link

import (
	"crypto/sha256"
	"fmt"
	"time"
)

// A leaf node may see the end of its link while the hub does not. If it then connects to another server of the hub, the old link keeps its
// share of each queue group. So a server tells its cluster about each new leaf link. A link from the same source may belong to a second
// remote or to a namesake, so it ends only if it does not answer either.

// movedRoundTrips is the further patience of such a link.
const movedRoundTrips = 4

// AnnounceSource runs on the loop of a leaf link that is ready.
func (l *Link) AnnounceSource() {
	if c := l.Registry.Cluster(); c != nil && l.Source != "" && !l.closing {
		l.Registry.bySource.Store(l.sourceID(), l)
		c.LeafJoined(l.sourceID())
	}
}

// sourceID has a fixed size, whatever names the leaf node has chosen.
func (l *Link) sourceID() string { return fmt.Sprintf("%x", sha256.Sum256([]byte(l.Source))) }

// LeafMoved handles the announcement of another server.
func (s *Registry) LeafMoved(source string) {
	found, ok := s.bySource.Load(source)
	if !ok {
		return
	}
	l := found.(*Link)
	l.Dispatcher.Loop.Post(func() {
		if !l.closing && !l.moved.Armed() {
			l.flush.pings++
			l.Send([]byte("PING\r\n"))
			l.awaitMoved(l.flush.pings)
		}
	})
}

func (l *Link) awaitMoved(ping uint64) {
	wait := 2*answerTimeMin + movedRoundTrips*time.Duration(l.RTT.Load())
	l.Dispatcher.Loop.AfterFunc(&l.moved, wait, func() {
		if l.closing || l.flush.pongs >= ping {
			return
		}
		if l.Conn.Heard(wait) || l.Conn.Sending(wait) || !l.abandon("has connected to another server of this cluster") {
			l.awaitMoved(ping)
		}
	})
}
