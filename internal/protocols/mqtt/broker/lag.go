package broker

import (
	"maps"
	"time"
)

// lag tells which brokers cannot keep up with the messages of the others. Each announcement has that flag, and earlier releases ignore it.
type lag struct {
	toldAt int64            // the last report that this broker is behind; 0: it is not
	until  map[string]int64 // the end of the wait for another broker, by its boot
}

// A report is repeated after lagRepeat, and expires after lagLease.
const lagRepeat, lagLease = 200 * time.Millisecond, 3 * time.Second

// SetBehind tells the other brokers whether their publishers have to wait for this one. While they do, the caller repeats the
// call several times a second. It may follow End.
func (b *Broker) SetBehind(behind bool) {
	l := &b.lag
	switch {
	case !b.streams.ready:
		return
	case behind && (l.toldAt == 0 || b.now.Nanos-l.toldAt >= int64(lagRepeat)):
		l.toldAt = b.now.Nanos
	case !behind && l.toldAt != 0:
		l.toldAt = 0
	default:
		return
	}
	b.directory.tell(new(announcement))
}

func (b *Broker) hearLag(a *announcement) {
	l := &b.lag
	if !a.Behind {
		delete(l.until, a.Writer)
		return
	}
	if l.until == nil {
		l.until = map[string]int64{}
	}
	l.until[a.Writer] = b.now.Nanos + int64(lagLease)
}

// PeersBehind reports whether the publishers of this broker have to wait for another one.
func (b *Broker) PeersBehind() bool {
	maps.DeleteFunc(b.lag.until, func(_ string, until int64) bool { return until <= b.now.Nanos })
	return len(b.lag.until) > 0
}
