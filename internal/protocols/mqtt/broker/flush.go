package broker

import "time"

// flushes lets many SUBSCRIBEs share one Host.Flush.
type flushes struct {
	next     []func() // wait for a flush that has not begun
	current  []func() // nil: none is under way
	number   uint64   // of the last flush
	begun    bool     // the host has got it
	deadline int64    // of the flush under way; 0: none
	overdue  int      // flushes that have not ended by their deadline
}

// A server that hangs delays subscriptions by flushPatience once, and then by overduePatience.
const (
	flushPatience   = 2 * time.Second
	overduePatience = 50 * time.Millisecond
	// overdueMax bounds the flushes that wait for such a server. Further ones are not begun.
	overdueMax = 1024
)

// flush calls done after a Host.Flush that begins later, and after the writes of this server's retained messages.
func (b *Broker) flush(done func()) { b.flushes.next = append(b.flushes.next, done) }

// whenKnown calls done when the other servers know the subscriptions so far.
func (b *Broker) whenKnown(done func()) {
	if b.settings.Linked {
		b.flush(done)
	} else {
		done()
	}
}

// expireFlush stops waiting for a flush that is overdue.
func (b *Broker) expireFlush() {
	if f := &b.flushes; f.deadline != 0 && f.deadline <= b.now.Nanos {
		if f.begun {
			f.overdue++
		}
		b.endFlush()
	}
}

// startFlush begins the next flush, unless one is under way.
func (b *Broker) startFlush() {
	f := &b.flushes
	if f.current != nil || len(f.next) == 0 {
		return
	}
	f.current, f.next, f.number = f.next, nil, f.number+1
	if f.overdue > 0 {
		f.deadline = b.now.Nanos + int64(overduePatience)
	} else if b.settings.Linked {
		f.deadline = b.now.Nanos + int64(flushPatience)
	}
	if f.begun = f.overdue < overdueMax; !f.begun {
		return
	}
	number := f.number
	b.host.Flush(func() {
		if number == f.number && f.current != nil {
			b.endFlush()
		} else {
			f.overdue--
		}
	})
}

func (b *Broker) endFlush() {
	f := &b.flushes
	waiting := f.current
	f.current, f.deadline = nil, 0
	b.AwaitRetained(func() {
		for _, done := range waiting {
			done()
		}
	})
}
